package player

import (
	"testing"

	"gamed/internal/entity/part"
	"gamed/internal/envelope"
	"gamed/protocol"
)

// The room may have forgotten the call, or have left memory. It would execute the call a second time.
func TestTheNextOwnerSendsNoAnsweredCallToARoom(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		session := r.hello(1, "").Session
		talk := func(r *rig, conn, first uint64) {
			for ref := first; ref < first+100; ref++ {
				r.send(conn, frames{}.call(ref, "rooms:a", "say", nil))
				r.post(envelope.Envelope{Kind: envelope.Reply, Key: "player/ann", Ref: ref, Event: string(protocol.CodeOK), Payload: part.EmptyMap,
					Flags: envelope.FlagClient | envelope.FlagChanged, Session: session, FromTopic: "rooms:a"})
				r.conn(conn).reply(t, ref)
			}
		}
		talk(r, 1, 1)
		next := r.successor(r.copy())
		defer next.workers.Close()
		next.hello(2, session)
		talk(next, 2, 101)
		for ref, want := range map[uint64]protocol.Code{200 - keptAnswers: protocol.CodeStaleRef, 201 - keptAnswers: protocol.CodeOK} {
			if got := next.call(2, ref, "rooms:a", "say", nil).Status; got != want {
				t.Errorf("ref %d: %s, want %s", ref, got, want)
			}
		}
	})
}
