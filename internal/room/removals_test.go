package room

import (
	"testing"
	"time"

	"gamed/internal/base/timing"
	"gamed/internal/entity/membership"
	"gamed/internal/envelope"
	"gamed/internal/part"
)

func TestRemoval_RetriedUntilAcknowledged(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.ok("bob", "join", nil)
		r.ok("ann", "kick", text("bob")) // the node dies before the message leaves
		if !IsActive(r.Copy()) {
			t.Error("IsActive = false with an unacknowledged removal, want true")
		}
		next := r.successor(r.Copy())
		defer next.Close()

		time.Sleep(1500 * time.Millisecond)
		repeats := next.of(envelope.Removed)
		if len(repeats) != 2 {
			t.Fatalf("the next owner sent %s, want two Removed", kinds(repeats))
		}

		for _, request := range []envelope.Envelope{resume("bob", 7, nil, 0), call("bob", membership.StateRefBase+1, "join", nil)} {
			next.Post(request)
			if got := next.Drain(); kinds(got) != "[removed→player/bob reply→player/bob]" || got[1].Event != "not_found" {
				t.Errorf("response to %v = %+v, want Removed, then not_found", request.Kind, got)
			}
		}

		envelope.Open(&repeats[0].Envelope, func(m *membership.Removed) {
			next.Post(*envelope.Pack(key, &membership.RemovalSeen{Player: "bob", Removed: *m}))
		})
		time.Sleep(3 * time.Second)
		if got := next.of(envelope.Removed); len(got) > 0 || IsActive(next.Copy()) {
			t.Errorf("messages after RemovalSeen = %s, want none and an inactive room", kinds(got))
		}
	})
}

func TestRemovals_NewestMoveSurvivesFailover(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.ok("bob", "join", nil)
		r.ok("ann", "set_bobs_group", text(part.Spectators))
		next := r.successor(r.Copy())
		defer next.Close()

		awaitRetry := func() (move membership.Removed) {
			time.Sleep(timing.Resend)
			for _, sent := range next.of(envelope.Removed) {
				envelope.Open(&sent.Envelope, func(m *membership.Removed) { move = *m })
			}
			return move
		}
		first := awaitRetry()
		if !first.IsMove() || !first.IsSpectator {
			t.Fatalf("the next owner sent %+v, want a move to the spectators", first)
		}

		next.ok("ann", "set_bobs_group", text("red"))
		next.ok("ann", "set_bobs_group", text(part.Spectators))
		next.Post(*envelope.Pack(key, &membership.RemovalSeen{Player: "bob", Removed: first}))
		next.Drain()
		if got := awaitRetry(); !got.IsSpectator {
			t.Errorf("retry after a late confirmation = %+v, want the newest move", got)
		}
	})
}
