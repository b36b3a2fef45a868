package envelope

import (
	"testing"
	"time"

	"gamed/internal/part"
	"gamed/protocol"
)

func TestKeys_MapToAddresses(t *testing.T) {
	for _, tt := range []struct {
		a   part.Address
		key string
	}{
		{part.Address{Player: "ann"}, "player/ann"},
		{part.Address{Player: "ann", Topic: "bank:"}, "player/ann"},
		{part.Address{Topic: "chat:lobby"}, "chat/lobby"},
		{part.Address{Topic: "echo:"}, "echo/"},
	} {
		if got := KeyOf(tt.a); got != tt.key {
			t.Errorf("KeyOf(%+v) = %s, want %s", tt.a, got, tt.key)
		}
	}

	if name, ok := PlayerOf("player/ann"); !ok || name != "ann" {
		t.Errorf("PlayerOf(player/ann) = %q, %v; want ann, true", name, ok)
	}
	if _, ok := PlayerOf("chat/player/"); ok {
		t.Error("PlayerOf(a room's key) = true, want false")
	}

	for _, topic := range []string{"chat:lobby", "echo:", "a-1:A_b.c-d"} {
		if got := TopicOf(RoomKey(topic)); got != topic {
			t.Errorf("TopicOf(RoomKey(%s)) = %s, want the same topic", topic, got)
		}
	}
}

func TestAnswerPayload_RoundTrip(t *testing.T) {
	for _, a := range []part.Reply{
		{Set: true, Code: protocol.CodeOK, Payload: part.EmptyMap, Retry: -1},
		{Set: true, Code: protocol.CodeBusy, Text: "later", Retry: 250 * time.Millisecond},
		{Set: true, Code: protocol.CodeBusy, Text: "at once", Retry: 0},
		{Set: true, Code: protocol.CodeInvalid, Text: "never", Retry: -1},
	} {
		got := AnswerOf(string(a.Code), AnswerPayload(a))
		if got.Code != a.Code || got.Text != a.Text || got.Retry != a.Retry || string(got.Payload) != string(a.Payload) || !got.Set {
			t.Errorf("round trip of %+v = %+v, want it unchanged", a, got)
		}
	}

	if got := AnswerOf("busy", []byte{0xc1}); got.Code != protocol.CodeBusy || got.Text != "" || got.Retry != -1 {
		t.Errorf("AnswerOf(a malformed payload) = %+v, want busy without text or retry delay", got)
	}
}
