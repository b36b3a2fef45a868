package player

import (
	"bytes"
	"strings"
	"testing"

	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/protocol"
)

// The room may have forgotten the call, or have left memory. It would execute the call a second time.
func TestNextOwner_DoesNotResendCompletedCall(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		session := r.hello(1, "").Session
		talk := func(r *rig, conn, first uint64) {
			for ref := first; ref < first+100; ref++ {
				r.send(conn, frames{}.call(ref, "rooms:a", "say", nil))
				r.Post(envelope.Envelope{Kind: envelope.Reply, Key: "player/ann", Ref: ref, Event: string(protocol.CodeOK), Payload: part.EmptyMap,
					Flags: envelope.FlagClient | envelope.FlagNoted, Session: session, FromTopic: "rooms:a"})
				r.conn(conn).reply(t, ref)
			}
		}

		talk(r, 1, 1)
		next := r.successor(r.Copy())
		defer next.Close()

		next.hello(2, session)
		talk(next, 2, 101)
		for ref, want := range map[uint64]protocol.Code{200 - maxCachedReplies: protocol.CodeStaleRef, 201 - maxCachedReplies: protocol.CodeOK} {
			if got := next.call(2, ref, "rooms:a", "say", nil).Status; got != want {
				t.Errorf("ref %d: %s, want %s", ref, got, want)
			}
		}
	})
}

func TestJoin_LongReplyIsNotCached(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		session, join := r.hello(1, "").Session, frames{}.call(1, "rooms:a", "join", nil)
		long := part.NewMap().Text("members", strings.Repeat("ann ", 1000)).Int("offset", 7).Payload()
		for _, flags := range []envelope.Flags{envelope.FlagNoted, 0} { // the second join only returns the state to a member
			r.send(1, join)
			if asked := r.routed(); len(asked) != 1 || asked[0].Event != "join" {
				t.Fatalf("calls to the room = %+v, want one join", asked)
			}
			r.Post(envelope.Envelope{Kind: envelope.Reply, Ref: 1, Event: "ok", Payload: long, Session: session, FromTopic: "rooms:a",
				Flags: envelope.FlagClient | envelope.FlagJoined | flags})
			if got := r.conn(1).reply(t, 1).Payload; !bytes.Equal(got, long) {
				t.Fatalf("join reply = %q, want the room's full reply", got)
			}
		}

		if n := r.Copy().Change().Len(); n > maxCachedJoinBytes {
			t.Errorf("the copy has %d bytes, want at most maxCachedJoinBytes", n)
		}

		r.send(1, frames{}.call(2, "rooms:a", "leave", nil))
		r.routed()
		again := r.send(1, join).reply(t, 1)
		if asked := r.routed(); len(asked) > 0 || streamOffsetOf(again.Payload) != 7 {
			t.Errorf("join retried after leave: calls to the room = %+v, reply = %+v, want no calls and offset 7", asked, again)
		}
	})
}
