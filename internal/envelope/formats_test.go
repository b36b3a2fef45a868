package envelope_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"gamed/internal/envelope"
	"gamed/internal/envelope/envelopetest"
	"gamed/internal/part"
	"gamed/internal/wire"
	"gamed/protocol"
)

func TestFormats(t *testing.T) {
	const ann = "player/ann"
	node := envelope.NodeID{Name: "a", Boot: 9}
	frames := []byte("frames")
	call := envelope.NewCall(envelope.Call, ann, "shop:", part.Address{Topic: "chat:a"}, "say", frames)
	full := envelope.Envelope{Kind: envelope.Cast, Hops: 1, Attempt: 2, Class: 3, Flags: envelope.FlagHold, Partition: 4, Term: 5, Key: "key",
		Payload: frames, Ref: 6, TTL: 7 * time.Millisecond, Age: 8 * time.Millisecond, Received: 10, Offset: 11, Room: 12, FromTerm: 14,
		Topic: "topic", Event: "event", From: "from", FromTopic: "fromTopic", Role: "role", Node: node, Conn: 13, Session: "session"}

	var kinds, flags []byte
	for k := envelope.Kind(1); !strings.HasPrefix(k.String(), "kind("); k++ {
		kinds = fmt.Appendf(kinds, "%d=%v ", k, k)
	}

	for _, f := range []envelope.Flags{
		envelope.FlagText, envelope.FlagConfirm, envelope.FlagBye, envelope.FlagUnsaved, envelope.FlagWelcome, envelope.FlagClose,
		envelope.FlagOwnPushes, envelope.FlagRefused, envelope.FlagState, envelope.FlagClient, envelope.FlagManyTopics, envelope.FlagJoined,
		envelope.FlagLeft, envelope.FlagNoted, envelope.FlagAttached, envelope.FlagMissed, envelope.FlagHold, envelope.FlagInterleave,
		envelope.FlagInPlay, envelope.FlagNotInPlay, envelope.FlagUrgent, envelope.FlagHeavy, envelope.FlagGuests, envelope.FlagSpectator,
	} {
		flags = fmt.Appendf(flags, "%x ", f)
	}

	envelopetest.Golden(t, envelopetest.Bytes{Name: "kinds", Encoded: kinds}, envelopetest.Bytes{Name: "flags", Encoded: flags}, full,
		envelope.NewFrames(ann, 5, frames), envelope.NewHello(ann, node, 5, "host", wire.Hello{Session: "session", Ref: 3}),
		envelope.NewGone(ann, 5, envelope.FlagBye), envelope.NewSeen(ann, 5, 7, time.Second),
		envelope.NewOut(5, envelope.FlagClose, frames), envelope.NewAskSeen(ann, 5), envelope.NewAskOpen(ann, 5, 3, time.Second),
		envelope.NewAskBacklog(5), envelope.NewBacklog(ann, 5), envelope.NewLifetime(ann),
		call, call.Reply(part.Failed(protocol.CodeBusy, time.Second, "text")))
}
