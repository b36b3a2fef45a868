package room

import (
	"testing"

	"gamed/internal/envelope"
)

// The first Attach is lost, and the relay asks for the member. The state may still be on its way.
func TestALateAttachWaitsForTheState(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.ok("bob", "join", nil)
		r.resume("bob", 50, -1)
		next := r.successor(r.copy())
		defer next.workers.Close()
		for name, home := range map[string]*rig{"the home": r, "its successor": next} {
			home.drain()
			home.post(envelope.Envelope{Kind: envelope.Cast, Topic: topic, Flags: envelope.FlagResync, From: "player/bob", Conn: 50, Node: far})
			if got := home.of(envelope.Attach); len(got) != 1 || got[0].Flags != envelope.FlagHold|envelope.FlagResume {
				t.Errorf("%s does not hold the stream: %+v", name, got)
			}
		}
	})
}
