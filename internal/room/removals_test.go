package room

import (
	"testing"
	"time"

	"gamed/internal/entity/membership"
	"gamed/internal/envelope"
)

func TestARemovalIsRepeatedUntilItIsConfirmed(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.ok("bob", "join", nil)
		r.ok("ann", "kick", text("bob")) // the node dies before the message leaves
		if !IsActive(r.Copy()) {
			t.Error("the room would not run without a message")
		}
		next := r.successor(r.Copy())
		defer next.Close()

		time.Sleep(1500 * time.Millisecond)
		repeats := next.of(envelope.Removed)
		if len(repeats) != 2 {
			t.Fatalf("the next owner has sent %s", kinds(repeats))
		}

		for _, request := range []envelope.Envelope{resume("bob", 7, nil, 0), call("bob", membership.StateRefBase+1, "join", nil)} {
			next.Post(request)
			if got := next.Drain(); kinds(got) != "[removed→player/bob reply→player/bob]" || got[1].Event != "not_found" {
				t.Errorf("%v is answered by %+v", request.Kind, got)
			}
		}

		envelope.Open(&repeats[0].Envelope, func(m *membership.Removed) {
			next.Post(*envelope.Pack(key, &membership.RemovalSeen{Player: "bob", Removed: *m}))
		})
		time.Sleep(3 * time.Second)
		if got := next.of(envelope.Removed); len(got) > 0 || IsActive(next.Copy()) {
			t.Errorf("the room keeps a confirmed removal, and sends %s", kinds(got))
		}
	})
}
