package room

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	"pgregory.net/rapid"

	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/internal/store/state"
	"gamed/internal/testkit/tier"
)

type op struct {
	who, what string
	ref       uint64
}

// leaks returns the sections in which the copy differs from the room's state.
func (r *rig) leaks() (found []string) {
	var c state.Change
	r.home(func(_ *shard.Worker, h *Entity) { h.putAllSections(&c) })
	all := state.Sections{}
	if err := all.Apply(c.Append(nil)); err != nil {
		r.t.Fatal(err)
	}

	kept := r.Copy()
	if kept == nil {
		return nil
	}

	for name, b := range kept {
		switch v, ok := all[name]; {
		// These may differ: timer deadlines are rounded, and attempt numbers are not replicated at once.
		case name == state.TimersSection, name == state.RoundsSection:
		case !ok:
			found = append(found, "unexpected: "+name)
		case !bytes.Equal(v, b):
			found = append(found, fmt.Sprintf("%s = %q, want %q", name, b, v))
		}
	}

	for name, b := range all {
		isCounter := name == state.RoundsSection || name == state.LastStandingSection || name == state.OffsetSection
		if _, ok := kept[name]; !ok && len(b) > 0 && !isCounter {
			found = append(found, "missing: "+name)
		}
	}
	return found
}

func TestState_RoundTrip(t *testing.T) {
	one := rapid.Custom(func(t *rapid.T) op {
		return op{
			who: rapid.SampledFrom([]string{"ann", "bob", "cyn", "dan"}).Draw(t, "who"),
			what: rapid.SampledFrom([]string{"join", "join", "leave", "say", "say", "turn", "again", "boom", "news", "collect", "ask", "after",
				"watch", "expire", "end", "resume", "who"}).Draw(t, "what"),
			ref: rapid.Uint64Range(1, 30).Draw(t, "ref"),
		}
	})

	tier.SeedRapid(t)
	rapid.Check(t, func(rt *rapid.T) {
		ops := rapid.SliceOfN(one, 1, 60).Draw(rt, "ops")
		move := rapid.Bool().Draw(rt, "move")
		if !t.Run("life", func(t *testing.T) {
			run(t, func(t *testing.T, r *rig) {
				r.ok("zed", "join", nil)
				for _, o := range ops {
					switch o.what {
					case "end":
						r.Post(leave(o.who, 1))
					case "resume":
						r.resume(o.who, o.ref, 0)
					case "ask":
						r.Post(call(o.who, o.ref, o.what, part.NewMap().Int("times", 1).Payload()))
					case "after", "expire":
						r.Post(call(o.who, o.ref, o.what, part.NewMap().Int("ms", 100_000).Payload()))
					default:
						r.Post(call(o.who, o.ref, o.what, text("x")))
					}
				}

				time.Sleep(2 * part.AskTimeout)
				r.ok("zed", "say", text("last"))
				if found := r.leaks(); len(found) > 0 {
					t.Errorf("the copy differs from the owner: %q", found)
				}

				s := r.Copy()
				if move {
					s = r.wholeState()
				}

				next := r.successor(s)
				defer next.Close()

				_, want := r.as("zed", "who", nil)
				_, got := next.as("zed", "who", nil)
				if !bytes.Equal(want.Payload, got.Payload) {
					t.Errorf("the successor's state = %q, want %q", got.Payload, want.Payload)
				}

				for _, o := range ops {
					r.Drain()
					next.Drain()
					e := call(o.who, o.ref, "who", nil) // the payload of the first call does not matter
					if o.what == "join" || o.what == "again" || o.what == "boom" || o.what == "turn" {
						continue
					}
					r.Post(e)
					next.Post(e)
					a := r.of(envelope.Reply)
					b := next.of(envelope.Reply)
					if len(a) != 1 || len(b) != 1 || !bytes.Equal(a[0].Payload, b[0].Payload) || a[0].Event != b[0].Event || a[0].Flags != b[0].Flags {
						t.Errorf("ref %d of %s: the successor's replies = %+v, want %+v", o.ref, o.who, b, a)
					}
				}
			})
		}) {
			rt.Fatalf("the round trip failed for ops %+v", ops)
		}
	})
}
