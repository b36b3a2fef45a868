package room

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"gamed/internal/entity/stream"
	"gamed/internal/envelope"
	"gamed/internal/shard"
	"gamed/protocol"
)

// roll sends the relay a page of a roll call.
func (g *gate) roll(term uint64, after, upTo string, members map[string]uint64) {
	e := envelope.Envelope{Kind: envelope.Attach, Flags: envelope.FlagResync, Term: term, Topic: topic, From: after, Event: upTo}
	for name, conn := range members {
		e.Payload = protocol.AppendUint(protocol.AppendStr(e.Payload, name), conn)
	}
	g.relays.Handle(&e)
	synctest.Wait()
}

func (g *gate) askedFor() []string {
	synctest.Wait()
	g.mu.Lock()
	defer g.mu.Unlock()
	out := slices.Sorted(slices.Values(g.absent))
	g.absent = nil
	return slices.Compact(out)
}

func TestARelayAsksForMembersItDoesNotHave(t *testing.T) {
	relayed(t, func(t *testing.T, g *gate) {
		ann := g.attach("ann", 1, 4)
		bob, zoe := &socket{t: t}, g.attach("zoe", 9, 4)
		g.mu.Lock()
		g.sockets[2] = bob
		g.mu.Unlock()
		g.roll(1, "", "mia", map[string]uint64{"ann": 1, "bob": 2, "cyn": 3}) // cyn's socket is gone
		for range 3 {
			if got := g.askedFor(); !slices.Equal(got, []string{"player/bob"}) {
				t.Fatalf("asked for %v", got)
			}
			time.Sleep(askEvery)
		}
		g.relays.Handle(&envelope.Envelope{Kind: envelope.Attach, Term: 1, Topic: topic, Conn: 2, From: "bob", Offset: 4})
		g.askedFor()
		time.Sleep(3 * askEvery)
		if got := g.askedFor(); len(got) > 0 {
			t.Fatalf("asked for %v, who is here", got)
		}
		g.roll(1, "", "mia", map[string]uint64{"bob": 2}) // ann has left, and the relay was not told; zoe is on another page
		g.relays.Handle(&envelope.Envelope{Kind: envelope.Push, Term: 1, Topic: topic, Offset: 5, Payload: protocol.AppendPush(nil, topic, 5, "said", nil)})
		ann.want()
		bob.want(5)
		zoe.want(5)
		g.roll(1, "mia", "", nil)
		g.relays.Handle(&envelope.Envelope{Kind: envelope.Push, Term: 1, Topic: topic, Offset: 6, Payload: protocol.AppendPush(nil, topic, 6, "said", nil)})
		zoe.want()
		bob.want(6)
	})
}

func TestARelayStopsAskingForWhoIsNoMember(t *testing.T) {
	relayed(t, func(t *testing.T, g *gate) {
		g.mu.Lock()
		g.sockets[2] = &socket{t: t}
		g.mu.Unlock()
		g.roll(1, "", "", map[string]uint64{"bob": 2})
		g.relays.Handle(&envelope.Envelope{Kind: envelope.Detach, Term: 1, Topic: topic, Conn: 2, From: "bob"})
		g.askedFor()
		time.Sleep(3 * askEvery)
		if got := g.askedFor(); len(got) > 0 {
			t.Fatalf("asked for %v", got)
		}
	})
}

// Messages of a home that another has replaced are ignored, in whatever order they arrive.
func TestARelayHeedsTheNewestHome(t *testing.T) {
	relayed(t, func(t *testing.T, g *gate) {
		ann := g.attach("ann", 1, 4)
		push := func(term, offset uint64) {
			g.relays.Handle(&envelope.Envelope{Kind: envelope.Push, Term: term, Topic: topic, Offset: offset, Payload: protocol.AppendPush(nil, topic, offset, "said", nil)})
		}
		push(2, 5)
		push(1, 8)
		g.relays.Handle(&envelope.Envelope{Kind: envelope.Detach, Term: 1, Topic: topic, Conn: 1, From: "ann"})
		g.relays.Handle(&envelope.Envelope{Kind: envelope.Attach, Term: 1, Topic: topic, Conn: 3, From: "bob", Offset: 3})
		g.relays.Handle(&envelope.Envelope{Kind: envelope.Push, Term: 1, Topic: topic, Flags: envelope.FlagResync, Offset: 9})
		push(2, 6)
		ann.want(5, 6)
		if ann.away != nil || len(g.questions()) > 0 {
			t.Error("an old home was heeded")
		}
	})
}

func TestASuccessorCallsTheRoll(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.ok("bob", "join", nil)
		r.ok("ann", "join", nil)
		for range 3 {
			r.ok("ann", "say", text("x"))
		}
		next := r.successor(r.copy())
		defer next.workers.Close()
		var rolls []string
		for _, s := range next.of(envelope.Attach) {
			for c := protocol.NewCursor(s.Payload); len(c.Rest()) > 0; {
				name, _ := c.Text()
				conn, _ := c.Uint()
				rolls = append(rolls, fmt.Sprintf("%s %s %d %q %q", s.node.Name, name, conn, s.From, s.Event))
			}
		}
		want := []string{fmt.Sprintf(`far ann %d "" ""`, connOf("ann")), fmt.Sprintf(`far bob %d "" ""`, connOf("bob"))}
		if !slices.Equal(rolls, want) {
			t.Fatalf("called %q, want %q", rolls, want)
		}
		ask := func(player string, conn uint64) []sent {
			next.post(envelope.Envelope{Kind: envelope.Cast, Topic: topic, Flags: envelope.FlagResync, From: envelope.PlayerPrefix + player, Conn: conn, Node: far})
			return next.drain()
		}
		got := ask("bob", connOf("bob"))
		if len(got) != 1 || got[0].Kind != envelope.Attach || got[0].Conn != connOf("bob") || got[0].Offset != 3 || !slices.Equal(offsets(t, got[0].Payload), []uint64{1, 2, 3}) {
			t.Fatalf("the relay got %+v", got)
		}
		for _, no := range [][]sent{ask("bob", 77), ask("cyn", 5)} {
			if len(no) != 1 || no[0].Kind != envelope.Detach || no[0].node != far {
				t.Fatalf("no member: %+v", no)
			}
		}
	})
}

// Attach and Detach may be lost with a link. When there is a new link, the node at its end is told who its members are.
func TestTheRollIsCalledWhenALinkIsBack(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.ok("bob", "join", nil)
		linked := func(name string) (rolls []sent) {
			r.drain()
			if err := r.workers.Tell(key, func(w *shard.Worker, e shard.Entity) { e.(*Home).Linked(w, name) }); err != nil {
				t.Fatal(err)
			}
			return r.of(envelope.Attach)
		}
		if got := linked(copyNode.Name); len(got) > 0 {
			t.Fatalf("a node without members got %+v", got)
		}
		got := linked(far.Name)
		if len(got) != 1 || got[0].node != far || got[0].Flags&envelope.FlagResync == 0 {
			t.Fatalf("the relay got %+v", got)
		}
		c := protocol.NewCursor(got[0].Payload)
		name, _ := c.Text()
		if conn, ok := c.Uint(); !ok || string(name) != "bob" || conn != connOf("bob") {
			t.Fatalf("called %s at %d", name, conn)
		}
	})
}

func TestTheRollComesInPages(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		const n = rollPage + 5
		for i := range n {
			r.post(call(fmt.Sprintf("p%05d", i), 1, "join", nil))
		}
		next := r.successor(r.copy())
		defer next.workers.Close()
		pages := next.of(envelope.Attach)
		slices.SortFunc(pages, func(a, b sent) int { return len(b.Payload) - len(a.Payload) })
		last := fmt.Sprintf("p%05d", rollPage-1)
		if len(pages) != 2 || pages[0].From != "" || pages[0].Event != last || pages[1].From != last || pages[1].Event != "" {
			t.Fatalf("%d pages", len(pages))
		}
	})
}

func TestARelayAsksWhenALinkIsBack(t *testing.T) {
	relayed(t, func(t *testing.T, g *gate) {
		ann := g.attach("ann", 1, 4)
		g.push(5)
		g.relays.Linked(func(of string) bool { return of != topic })
		if got := g.questions(); len(got) > 0 {
			t.Fatalf("asked for what comes after %v", got)
		}
		g.relays.Linked(func(of string) bool { return of == topic })
		if got := g.questions(); !slices.Equal(got, []uint64{5}) {
			t.Fatalf("asked for what comes after %v", got)
		}
		g.tell(envelope.FlagResume, 5) // no push is missing
		ann.want(5)
		if ann.away != nil {
			t.Error("sent away for nothing")
		}
	})
}

// If a gateway cannot be told that a member has left, it is told later. If it missed all of that, it removes its members when it asks for
// pushes.
func TestWhoHasLeftHearsNothingMore(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		_, _ = r.ok("ann", "join", nil)
		_, _ = r.ok("bob", "join", nil)
		r.set(func() { r.down[far] = true })
		_, _ = r.ok("ann", "leave", nil)
		_, _ = r.ok("bob", "leave", nil)
		_, _ = r.ok("bob", "join", nil)
		r.set(func() { r.down[far] = false })
		time.Sleep(lateEvery)
		if got := r.of(envelope.Detach); len(got) != 1 || got[0].From != "ann" || got[0].Conn != connOf("ann") || got[0].node != far {
			t.Errorf("told %+v", got)
		}
		r.set(func() { r.down[far] = true })
		_, _ = r.ok("bob", "leave", nil)
		r.set(func() { r.down[far] = false; r.table = tableOf(2, here, copyNode) }) // the node is believed to be gone
		time.Sleep(time.Minute)
		r.drain()
		r.post(envelope.Envelope{Kind: envelope.Cast, Topic: topic, Flags: envelope.FlagResume, Node: far})
		if got := r.drain(); len(got) != 1 || got[0].Kind != envelope.Attach || got[0].Flags&envelope.FlagResync == 0 || len(got[0].Payload) > 0 || got[0].node != far {
			t.Errorf("told %+v", got)
		}
	})
}

// The home says that no socket here is a member's. If its stream is behind the one that the relay knows, the stream began again, and the
// clients of the old stream are told.
func TestMembersOfARoomThatBeganAnew(t *testing.T) {
	for offset, away := range map[uint64]bool{4: false, 1: true} {
		relayed(t, func(t *testing.T, g *gate) {
			ann := g.attach("ann", 1, 4)
			g.relays.Handle(&envelope.Envelope{Kind: envelope.Attach, Flags: envelope.FlagResync, Term: 1, Topic: topic, Offset: offset})
			synctest.Wait()
			ann.mu.Lock()
			defer ann.mu.Unlock()
			if (ann.away != nil) != away {
				t.Errorf("at %d: sent away %v", offset, ann.away)
			}
		})
	}
}

// One home believes that the gateway is gone. The next one has the member's socket still in its state.
func TestAMemberThatARollCallRemovedGetsNothingTwice(t *testing.T) {
	relayed(t, func(_ *testing.T, g *gate) {
		ann := g.attach("ann", 1, 0)
		g.push(1, 2)
		g.roll(0, "", "", map[string]uint64{"bob": 2})
		ann.want(1, 2)
		g.attach("ann", 1, 3, 1, 2, 3).want(3)
	})
}

// The old home's last push may be lost. A busy new home must send it before it leaves the history, even if no relay has asked yet.
func TestABusyNewHomeSendsTheOldPushesAgain(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.ok("ann", "join", nil)
		r.ok("ann", "say", text("last"))
		var last uint64
		r.home(func(_ *shard.Worker, h *Home) { last = h.stream.Offset() })
		next, times := r.successor(r.copy()), 0
		defer next.workers.Close()
		for ref := range uint64(2 * stream.MaxPushes) {
			next.post(call("ann", 100+ref, "say", text("new")))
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
