package room

import (
	"slices"
	"testing"
	"time"

	"gamed/internal/envelope"
	"gamed/internal/shard"
	"gamed/protocol"
)

// parted returns a second node that runs the room too, like the other side of a split. The gateways of its members cannot be reached from
// there.
func (r *rig) parted() *rig {
	r.t.Helper()
	other := r.successor(r.copy())
	other.gone()
	for _, side := range []*rig{r, other} {
		side.commands.SetApart(true)
	}
	r.drain()
	return other
}

// gone tells the home that the gateway of all members is gone.
func (r *rig) gone() {
	r.t.Helper()
	r.home(func(w *shard.Worker, h *Home) {
		w.With(key, func(e shard.Entity) { e.Rebase(w, func(n envelope.NodeID) bool { return n != far }) })
	})
	r.drain()
}

// meet makes a third node continue with the state of r, joined with that of other.
func (r *rig) meet(other *rig) *rig {
	r.t.Helper()
	return r.successor(Join(r.wholeState(), other.wholeState()))
}

func (r *rig) members() []string {
	r.t.Helper()
	_, f := r.ok("zed", "who", nil)
	var names []string
	for _, p := range f.List("members") {
		c := protocol.NewCursor(p)
		name, _ := c.Text()
		names = append(names, string(name))
	}
	return names
}

// TestBothSidesOfARoomWentOn: joins and leaves on the other side count. What was said there is a conflict.
func TestBothSidesOfARoomWentOn(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		for _, p := range []string{"ann", "bob", "eve"} {
			r.ok(p, "join", nil)
		}
		r.ok("ann", "say", text("before"))
		other := r.parted()
		defer other.workers.Close()
		other.ok("cyn", "join", nil)
		other.ok("eve", "leave", nil)
		other.ok("ann", "say", text("lost"))
		ref := other.ref
		other.ok("ann", "news", nil)
		r.ok("dan", "join", nil)
		r.ok("bob", "say", text("kept"))
		next := r.meet(other)
		defer next.workers.Close()
		if got, want := next.members(), []string{"ann", "bob", "dan", "cyn"}; !slices.Equal(got, want) {
			t.Errorf("members %q, want %q", got, want)
		}
		if _, f := next.ok("zed", "who", nil); f.Int("n") != 2 || f.Int("offset") != 2 {
			t.Errorf("n %d and offset %d, want 2 and 2", f.Int("n"), f.Int("offset"))
		}
		var events []string
		for _, c := range next.conflicts {
			events = append(events, c.From+" "+c.Event)
		}
		if !slices.Equal(events, []string{"player/ann say", "player/ann news"}) {
			t.Errorf("conflicts %q", events)
		}
		next.post(call("ann", ref, "say", text("lost"))) // the other side answered it, but the answer was lost
		if _, f := next.ok("zed", "who", nil); f.Int("n") != 2 {
			t.Error("a call that was answered is executed again")
		}
		next.home(func(_ *shard.Worker, h *Home) {
			if h.notices.last != 1 {
				t.Errorf("notice %d, want 1", h.notices.last)
			}
		})
		missed := func(player string, conn uint64) bool {
			t.Helper()
			a, _ := next.resume(player, conn, 2)
			if a.Event != "ok" {
				t.Fatalf("%s: %s", player, a.Event)
			}
			return a.Offset == 1
		}
		if !missed("cyn", 5) || missed("cyn", 6) {
			t.Error("cyn is to be told once that she missed something")
		}
	})
}

// TestOneSideOfARoomDidNothing: the other side's state is taken as a whole. The numbers of notices continue behind those of both sides.
func TestOneSideOfARoomDidNothing(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.ok("ann", "join", nil)
		other := r.parted()
		defer other.workers.Close()
		r.ok("ann", "news", nil)
		for range 3 {
			r.ok("ann", "say", text("x"))
		}
		next := other.meet(r)
		defer next.workers.Close()
		next.home(func(_ *shard.Worker, h *Home) {
			if h.stream.Offset() != 3 || h.notices.last != 1 || h.impl.(*club).n != 3 || len(next.conflicts) > 0 {
				t.Errorf("offset %d, notices %+v, n %d, conflicts %+v", h.stream.Offset(), h.notices, h.impl.(*club).n, next.conflicts)
			}
			if m := h.members.byName["ann"]; m == nil || !m.attached || m.joined == otherStream {
				t.Errorf("%+v", m)
			}
		})
	})
}

// A gateway was believed to be gone, and is back. Members whose sockets are still open there have to resume; otherwise they get nothing
// from the room.
func TestSocketsOfANodeThatIsBackAreAskedFor(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.ok("ann", "join", nil)
		asked := func() (n int) {
			for _, s := range r.drain() {
				if s.Key == "player/ann" && s.Flags&envelope.FlagConfirm != 0 {
					n++
				}
			}
			return n
		}
		table := func(back bool) {
			r.home(func(w *shard.Worker, h *Home) {
				w.With(key, func(e shard.Entity) { e.Rebase(w, func(n envelope.NodeID) bool { return back || n != far }) })
			})
		}
		for i, c := range []struct {
			back bool
			want int
		}{{true, 0}, {false, 0}, {false, 0}, {true, 1}, {true, 1}} {
			if table(c.back); asked() != c.want {
				t.Errorf("table %d: not asked %d times", i, c.want)
			}
		}
		if time.Sleep(7*time.Second + time.Millisecond); asked() != 3 {
			t.Error("the question may be lost, and is not asked again")
		}
		r.resume("ann", 9, 0)
		if table(true); asked() != 0 {
			t.Error("asked although she has resumed")
		}
		if time.Sleep(time.Hour); asked() != 0 {
			t.Error("asked later although she has resumed")
		}
	})
}

// Both sides tried to collect a round, the other side more often. The first attempt after the split must be newer than all of theirs.
// Otherwise their nodes would take it for an old one and not answer.
func TestRoomsThatMetAskAnew(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.collects()
		other := r.parted()
		defer other.workers.Close()
		newest := uint64(0)
		for range 50 {
			for _, s := range other.drain() {
				if s.Kind == envelope.Collect {
					newest = max(newest, s.Ref)
					other.post(tallied(s, 9, third(0), 1, "a")) // the answer is by another table, so the nodes are asked again soon
				}
			}
			time.Sleep(collectSoon + time.Millisecond)
		}
		next := r.meet(other)
		defer next.workers.Close()
		again := next.of(envelope.Collect)
		if len(again) == 0 || again[0].Ref <= newest {
			t.Errorf("asked %+v after %d", again, newest)
		}
	})
}
