package room

import (
	"testing"
	"time"

	"gamed/internal/envelope"
	"gamed/internal/replica"
	"gamed/protocol"
)

// If a room's copy is far behind, the room rejects calls at once and changes nothing. It continues when the copy has caught up.
func TestReplicationLag_MakesRoomBusy(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.ok("ann", "join", nil)
		r.Pair.Mute(true)
		said := 0
		refused := sent{}
		for refused.Kind == 0 {
			said++
			if said > replica.MaxHeld.Value()+1 {
				t.Fatal("no call was rejected after MaxHeld unreplicated changes")
			}
			r.ref++
			r.Post(call("ann", r.ref, "say", text("hi")))
			for _, s := range r.Drain() {
				if s.Kind == envelope.Reply && s.Ref == r.ref {
					refused = s
				}
			}
		}

		if refused.Event != string(protocol.CodeBusy) || refused.Flags != envelope.FlagClient || refused.Session == "" {
			t.Fatalf("reply = %+v, want busy for the client's session", refused.Envelope)
		}

		r.Post(envelope.Envelope{Kind: envelope.Cast, Topic: topic, Event: "say", From: "player/bob", Payload: text("hi")})
		for _, s := range r.Drain() {
			t.Errorf("a cast to the busy room sent %+v, want nothing", s.Envelope)
		}

		r.Pair.Mute(false)
		time.Sleep(5 * time.Second)
		r.Drain()
		if _, f := r.ok("ann", "say", text("hi")); f.Int("offset") != int64(said) {
			t.Fatalf("offset = %d, want the one after %d", f.Int("offset"), said-1)
		}
	})
}
