package room

import (
	"testing"
	"time"

	"gamed/internal/envelope"
	"gamed/internal/part"
)

func TestTask_NotifiesRoom(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.ok("ann", "join", nil)
		statuses := func(r *rig) (out []string) {
			for _, s := range r.of(envelope.Push) {
				if len(s.Payload) > 0 {
					out = append(out, string(s.Payload[len(s.Payload)-2:]))
				}
			}
			return out
		}

		r.Post(call("ann", 50, "go", part.NewMap().Text("text", "echo").Payload()))
		if got := statuses(r); len(got) != 1 || got[0] != "ok" {
			t.Fatalf("task statuses = %q, want one ok", got)
		}

		r.Post(call("ann", 60, "go", part.NewMap().Text("text", "late").Payload()))
		r.Post(call("ann", 61, "stop", nil))
		time.Sleep(time.Minute)
		if got := statuses(r); len(got) != 0 {
			t.Fatalf("statuses of a canceled task = %q, want none", got)
		}

		r.Post(call("ann", 51, "go", part.NewMap().Text("text", "late").Payload()))
		next := r.successor(r.Copy())
		defer next.Close()

		time.Sleep(5 * time.Millisecond)
		if got := statuses(next); len(got) != 1 || got[0] != "le" { // unavailable
			t.Fatalf("status suffixes after a crash = %q, want that of one unavailable", got)
		}

		time.Sleep(time.Second)
		if got := statuses(r); len(got) != 1 || got[0] != "le" {
			t.Fatalf("status suffixes after the timeout = %q, want that of one unavailable", got)
		}
	})
}
