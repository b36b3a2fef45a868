package player

import (
	"testing"
	"time"

	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/protocol"
)

func TestFind_PlayerWithSession(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		want := func(code protocol.Code, socket bool) {
			t.Helper()
			r.Drain()
			r.Post(envelope.Envelope{Kind: envelope.Call, From: "player/zoe", FromTopic: "probe:a", Ref: 5, Event: "find"})
			list := r.routed()
			if len(list) != 1 || list[0].Kind != envelope.Reply || list[0].Key != "player/zoe" || list[0].Event != string(code) {
				t.Fatalf("replies = %+v, want one with %s", list, code)
			}
			if f := part.Payload(list[0].Payload).Fields(); code == protocol.CodeOK && f.Bool("socket") != socket {
				t.Errorf("socket = %v, want %v", !socket, socket)
			}
		}

		want(protocol.CodeNotFound, false)
		r.hello(1, "")
		want(protocol.CodeOK, true)
		r.Post(envelope.Envelope{Kind: envelope.Gone, Conn: 1, Node: far})
		want(protocol.CodeOK, false)
		time.Sleep(time.Minute + time.Second)
		want(protocol.CodeNotFound, false)
	})
}
