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
			t.Fatalf("heard %q", got)
		}

		r.Post(call("ann", 60, "go", part.NewMap().Text("text", "late").Payload()))
		r.Post(call("ann", 61, "stop", nil))
		time.Sleep(time.Minute)
		if got := statuses(r); len(got) != 0 {
			t.Fatalf("of a task that it stopped: %q", got)
		}

		r.Post(call("ann", 51, "go", part.NewMap().Text("text", "late").Payload()))
		next := r.successor(r.Copy())
		defer next.Close()

		time.Sleep(5 * time.Millisecond)
		if got := statuses(next); len(got) != 1 || got[0] != "le" { // unavailable
			t.Fatalf("after a crash: %q", got)
		}

		time.Sleep(time.Second)
		if got := statuses(r); len(got) != 1 || got[0] != "le" {
			t.Fatalf("heard %q", got)
		}
	})
}
