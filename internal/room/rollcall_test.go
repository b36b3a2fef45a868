package room

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"gamed/internal/base/timing"
	"gamed/internal/entity/audit"
	"gamed/internal/entity/stream"
	"gamed/internal/envelope"
	"gamed/internal/envelope/envelopetest"
	"gamed/internal/shard"
	"gamed/internal/testkit/entitytest"
)

func pageOf(s sent) stream.RollCall { return envelopetest.As[stream.RollCall](&s.Envelope) }

func TestRollCall_AfterTakeover(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.ok("bob", "join", nil)
		r.ok("ann", "join", nil)
		for range 3 {
			r.ok("ann", "say", text("x"))
		}

		next := r.successor(r.Copy())
		defer next.Close()

		var rolls []string
		for _, s := range next.of(envelope.RollCall) {
			page := pageOf(s)
			for _, name := range slices.Sorted(maps.Keys(page.Conns)) {
				rolls = append(rolls, fmt.Sprintf("%s %s %d %q %q", s.To.Name, name, page.Conns[name], page.After, page.UpTo))
			}
		}

		want := []string{fmt.Sprintf(`far ann %d "" ""`, connOf("ann")), fmt.Sprintf(`far bob %d "" ""`, connOf("bob"))}
		if !slices.Equal(rolls, want) {
			t.Fatalf("roll call = %q, want %q", rolls, want)
		}

		ask := func(player string, conn uint64) []sent {
			next.Post(*envelope.Pack(key, &stream.AskAttach{Member: player, Conn: conn, Node: far}))
			return next.Drain()
		}
		got := ask("bob", connOf("bob"))
		if len(got) != 1 || got[0].Kind != envelope.Attach || got[0].Conn != connOf("bob") || got[0].Offset != 3 ||
			!slices.Equal(offsets(t, got[0].Payload), []uint64{1, 2, 3}) {
			t.Fatalf("the relay got %+v, want one Attach for bob that replays 1 to 3", got)
		}

		for _, no := range [][]sent{ask("bob", 77), ask("cyn", 5)} {
			if len(no) != 1 || no[0].Kind != envelope.Detach || no[0].To != far {
				t.Fatalf("response for a non-member = %+v, want one Detach", no)
			}
		}
	})
}

// Attach and Detach may be lost with a link. When there is a new link, the node at its end is told who its members are.
func TestRollCall_AfterReconnect(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.ok("bob", "join", nil)
		linked := func(name string) (rolls []sent) {
			r.Drain()
			if err := r.Workers.WithEntity(key, func(w *shard.Worker, e shard.Entity) { e.(*Entity).HandleLinkUp(w, name) }); err != nil {
				t.Fatal(err)
			}
			return r.of(envelope.RollCall)
		}

		if got := linked(copyNode.Name); len(got) > 0 {
			t.Fatalf("a node without members got %+v, want no roll call", got)
		}

		got := linked(far.Name)
		if len(got) != 1 || got[0].To != far {
			t.Fatalf("the relay got %+v, want one roll call", got)
		}
		if conns := pageOf(got[0]).Conns; conns["bob"] != connOf("bob") {
			t.Fatalf("roll call = %v, want bob's connection", conns)
		}
	})
}

func TestRollCall_IsPaginated(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		n := rollCallPageSize.Value() + 5
		for i := range n {
			r.Post(call(fmt.Sprintf("p%05d", i), 1, "join", nil))
		}
		next := r.successor(r.Copy())
		defer next.Close()
		pages := next.of(envelope.RollCall)
		slices.SortFunc(pages, func(a, b sent) int { return len(b.Payload) - len(a.Payload) })
		last := fmt.Sprintf("p%05d", rollCallPageSize.Value()-1)
		if len(pages) != 2 || pageOf(pages[0]).After != "" || pageOf(pages[0]).UpTo != last || pageOf(pages[1]).After != last ||
			pageOf(pages[1]).UpTo != "" {
			t.Fatalf("roll call pages = %d, want 2 that split at %s", len(pages), last)
		}
	})
}

// A Detach that cannot reach its gateway is retried. A gateway that misses all retries removes its members when it requests pushes.
func TestLeave_StopsPushes(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		_, _ = r.ok("ann", "join", nil)
		_, _ = r.ok("bob", "join", nil)
		r.SetReachable(far.Name, false)
		_, _ = r.ok("ann", "leave", nil)
		_, _ = r.ok("bob", "leave", nil)
		_, _ = r.ok("bob", "join", nil)
		r.SetReachable(far.Name, true)
		time.Sleep(timing.UrgentResend)

		if got := r.of(envelope.Detach); len(got) != 1 || got[0].From != "ann" || got[0].Conn != connOf("ann") || got[0].To != far {
			t.Errorf("Detach messages = %+v, want one for ann", got)
		}

		r.SetReachable(far.Name, false)
		_, _ = r.ok("bob", "leave", nil)
		r.SetReachable(far.Name, true)
		r.SetTable(entitytest.NewTable(2, here, copyNode)) // the node is believed to be gone
		time.Sleep(time.Minute)
		r.Drain()
		r.Post(*envelope.Pack(key, &stream.Resend{Node: far}))

		if got := r.Drain(); len(got) != 1 || len(pageOf(got[0]).Conns) > 0 || got[0].To != far {
			t.Errorf("response to Resend = %+v, want one empty roll call", got)
		}
	})
}

// The old owner's last push may be lost. A busy new owner must send it before it leaves the history, even if no relay has asked yet.
func TestNewOwner_ResendsPushesWhenBusy(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.ok("ann", "join", nil)
		r.ok("ann", "say", text("last"))
		var last uint64
		r.home(func(_ *shard.Worker, h *Entity) { last = h.stream.Offset() })
		next := r.successor(r.Copy())
		times := 0
		defer next.Close()

		for ref := range uint64(2 * stream.MaxPushes.Value()) {
			next.Post(call("ann", 100+ref, "say", text("new")))
		}

		for _, e := range next.of(envelope.Push) {
			if e.Offset == last && len(e.Payload) > 0 {
				times++
			}
		}

		if times != 1 {
			t.Errorf("the push is sent %d times, want 1", times)
		}
	})
}

// A gateway was believed to be gone, and is back. Members whose sockets are still open there have to resume; otherwise they get nothing
// from the room.
func TestMember_QueriedWhenGatewayReturns(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.ok("ann", "join", nil)
		asked := func() (n int) {
			for _, s := range r.Drain() {
				if s.Key == "player/ann" && s.Kind == envelope.AskMember {
					n++
				}
			}
			return n
		}

		table := func(back bool) {
			r.home(func(w *shard.Worker, h *Entity) {
				w.WithEntity(key, func(e shard.Entity) { e.OnTableChanged(w, func(n envelope.NodeID) bool { return back || n != far }) })
			})
		}

		for i, c := range []struct {
			back bool
			want int
		}{{true, 0}, {false, 0}, {false, 0}, {true, 1}, {true, 0}, {false, 0}, {true, 1}} { // the same nodes again: the backoff goes on
			table(c.back)
			if asked() != c.want {
				t.Errorf("table %d: wrong number of AskMember messages, want %d", i, c.want)
			}
		}

		time.Sleep(7*time.Second + time.Millisecond)
		if asked() != 3 {
			t.Error("AskMember was not retried 3 times in 7 s")
		}

		r.resume("ann", 9, 0)
		table(true)
		if asked() != 0 {
			t.Error("a new table caused AskMember after the resume")
		}

		time.Sleep(time.Hour)
		if asked() != 0 {
			t.Error("AskMember was retried after the resume")
		}
	})
}

// A push to Bob reaches the relay before the retry of his Attach. The relay drops it, and its receipt covers it all the same.
func TestAttach_RetryRepairsTargetedPush(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.ok("bob", "join", nil)
		r.SetReachable(far.Name, false)
		r.resume("bob", 50, -1)
		r.SetReachable(far.Name, true)
		r.ok("ann", "send", text("bob"))
		time.Sleep(time.Second)

		isState := func(s sent) bool { return s.Kind == envelope.Push && bytes.Contains(s.Payload, []byte("state")) }
		if got := r.Drain(); !slices.ContainsFunc(got, isState) {
			t.Errorf("the relay got %+v, want a state for bob", got)
		}
	})
}

// The first Attach is lost, and the relay asks for the member. The state may still be in flight.
func TestAttach_LateWaitsForState(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.ok("bob", "join", nil)
		r.resume("bob", 50, -1)
		next := r.successor(r.Copy())
		defer next.Close()
		for name, home := range map[string]*rig{"the home": r, "its successor": next} {
			home.Drain()
			home.Post(*envelope.Pack(key, &stream.AskAttach{Member: "bob", Conn: 50, Node: far}))
			if got := home.of(envelope.Attach); len(got) != 1 || got[0].Flags != envelope.FlagHold|envelope.FlagMissed {
				t.Errorf("%s sent %+v, want one Attach with FlagHold and FlagMissed", name, got)
			}
		}
	})
}

func TestRollCall_RetriedAfterFullQueue(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.ok("bob", "join", nil)
		r.home(func(w *shard.Worker, h *Entity) { h.HandleLinkUp(w, far.Name) })
		first := r.of(envelope.RollCall)
		r.home(func(w *shard.Worker, h *Entity) { h.HandleUnsent(w, &first[0].Envelope) })
		time.Sleep(2 * timing.UrgentResend)
		if got := r.of(envelope.RollCall); len(got) != 1 {
			t.Errorf("retried roll calls = %+v, want one", got)
		}
	})
}

// BenchmarkAudit measures for how long one slice of a large room occupies its worker.
func BenchmarkAudit(b *testing.B) {
	r := &Entity{}
	r.members.resetPerMessageState(nil)
	for i := range uint64(100_000) {
		r.members.add(&member{name: fmt.Sprint("p", i), node: far, conn: i + 1, isAttached: true})
	}
	table := &shard.Table{Nodes: []shard.NodeID{copyNode, far}}
	collector := audit.NewCollector(1, table, table.OwnedBy(copyNode))

	for from := 0; b.Loop(); from = (from + shard.WalkSlice.Value()) % (r.members.Len() - shard.WalkSlice.Value()) {
		r.EachSocket(from, shard.WalkSlice.Value(), func(gateway envelope.NodeID, conn uint64) {
			collector.Add(gateway, audit.Rooms, 0, audit.SocketHash(conn, 1))
		})
	}
}
