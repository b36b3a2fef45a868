//go:build integration

package mesh

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"gamed/internal/envelope"
	"gamed/internal/testkit"
)

func TestMesh_TwoNodes(t *testing.T) {
	a := start(t, id("a", 1), func(o *Options) { o.LocalState = func() []byte { return []byte("state of a") } })
	z := start(t, id("z", 2), func(o *Options) {
		o.WireMin = 1
		o.WireMax = 3
	})
	know(a, z)
	awaitLinks(t, a, z)

	if err := a.Send(z.self(), text(1, "data")); err != nil {
		t.Fatal(err)
	}
	if err := z.SendControl(a.self(), text(2, "control")); err != nil {
		t.Fatal(err)
	}

	testkit.Await(t, "both messages arrive", func() bool { return len(a.messages()) == 1 && len(z.messages()) == 1 })
	if got, want := z.messages()[0], (message{a.self(), Data, 1, "data"}); got != want {
		t.Errorf("data message = %v, want %v", got, want)
	}
	if got, want := a.messages()[0], (message{z.self(), Control, 2, "control"}); got != want {
		t.Errorf("control message = %v, want %v", got, want)
	}

	testkit.Await(t, "z has the state of a", func() bool { return z.stateOf(a.self()) == "state of a" })
	testkit.Await(t, "the round-trip time is measured", func() bool { return a.Peers()[0].RTT > 0 })
	if p := a.Peers()[0]; p.ID != z.self() || !p.Up || p.DialError != "" {
		t.Errorf("peer = %+v, want z, up and without a DialError", p)
	}

	a.Mesh.mu.Lock()
	wireVersion := a.peers["z"].current.wireVersion
	a.Mesh.mu.Unlock()

	if wireVersion != 1 {
		t.Errorf("wire version %d, want 1", wireVersion)
	}
	if err := a.Send(id("nobody", 5), text(1, "")); err != ErrNoLink {
		t.Errorf("Send to an unknown node = %v, want ErrNoLink", err)
	}
	if err := a.Send(id("z", 3), text(1, "")); err != ErrNoLink {
		t.Errorf("Send to another boot id of a peer = %v, want ErrNoLink", err)
	}
	if err := a.Send(z.self(), text(1, strings.Repeat("x", envelope.MaxSize))); err != ErrTooLarge {
		t.Errorf("Send above the size limit = %v, want ErrTooLarge", err)
	}
	if err := a.Send(z.self(), text(3, strings.Repeat("x", envelope.MaxSize-1000))); err != nil {
		t.Errorf("Send just below the size limit = %v, want nil", err)
	}

	testkit.Await(t, "the largest message arrives", func() bool { return len(z.messages()) == 2 })
	z.stop()
	testkit.Await(t, "the link closes", func() bool { return a.counted("down") == 1 })
	if v, _ := a.metric("link_up", "z"); v != 0 {
		t.Errorf("link_up = %v after the link closed, want 0", v)
	}
}

func TestMesh_ThreeNodesAndLeave(t *testing.T) {
	a := start(t, id("a", 1), nil)
	b := start(t, id("b", 2), nil)
	c := start(t, id("c", 3), nil)
	know(a, b, c)
	awaitLinks(t, a, b, c)

	if _, found := a.metric("frames_total", "c"); !found {
		t.Error("frames_total has no series for peer c")
	}

	a.SetPeers([]Peer{b.peerOf()})
	testkit.Await(t, "the unwanted link closes", func() bool { return a.counted("down "+c.self().String()+" unwanted") == 1 })
	testkit.Await(t, "c reconnects", func() bool { return a.counted("up "+c.self().String()) == 2 })
	c.stop()
	testkit.Await(t, "c is removed from Peers", func() bool { return len(a.Peers()) == 1 })

	if _, found := a.metric("frames_total", "c"); found {
		t.Error("frames_total still has a series for the removed peer c")
	}
	if a.counted("down "+b.self().String()) > 0 {
		t.Errorf("an unrelated link closed: %v", a.history())
	}
}

// TestDialStorm: all nodes dial all others at the same time. Each pair must settle on one link, and keep it.
func TestDialStorm(t *testing.T) {
	for round := range 6 {
		var nodes []*node
		for i := range 5 {
			nodes = append(nodes, start(t, id(fmt.Sprintf("n%d", i), uint64(round+1)), nil))
		}

		var all []Peer
		for _, n := range nodes {
			all = append(all, n.peerOf())
		}

		var storm sync.WaitGroup
		for _, n := range nodes {
			storm.Go(func() { n.SetPeers(all) })
		}

		storm.Wait()
		awaitLinks(t, nodes...)
		for _, n := range nodes {
			for _, m := range nodes {
				if n == m {
					continue
				}
				if err := n.Send(m.self(), text(1, "hi")); err != nil {
					t.Errorf("Send from %s to %s: %v", n.self(), m.self(), err)
				}
			}
		}

		for _, n := range nodes {
			testkit.Await(t, "a message from each peer arrives", func() bool { return len(n.messages()) == len(nodes)-1 })
			if n.counted("up") != len(nodes)-1 || n.counted("down") != 0 {
				t.Errorf("round %d, %s flapped: %v\n%s", round, n.self(), n.history(), n.logged())
			}
		}

		for _, n := range nodes {
			n.stop()
		}
	}
}

// Many senders use both lanes and send more than the queues can hold. Every accepted envelope must arrive, in the order of its
// sender.
func TestSend_PreservesOrderPerSender(t *testing.T) {
	const senders, each = 4, 5000
	z := start(t, id("z", 2), nil)
	a := start(t, id("a", 1), func(o *Options) {
		o.QueueCount = 500
		o.ControlCount = 500
	})
	know(a, z)
	awaitLinks(t, a, z)

	var tasks sync.WaitGroup
	for s := range senders {
		tasks.Go(func() {
			send := a.Send
			if s%2 == 1 {
				send = a.SendControl
			}
			for i := range each {
				e := text(uint64(i+1), fmt.Sprint(s))
				testkit.Await(t, "the queue has space", func() bool {
					err := send(z.self(), e)
					if err != nil && err != ErrBusy {
						t.Error(err)
						return true
					}
					return err == nil
				})
			}
		})
	}

	tasks.Wait()
	testkit.Await(t, "all messages arrive", func() bool { return len(z.messages()) == senders*each })
	last := map[string]uint64{}
	for _, m := range z.messages() {
		if m.ref != last[m.text]+1 {
			t.Fatalf("sender %s: ref %d follows %d, want consecutive refs", m.text, m.ref, last[m.text])
		}
		last[m.text] = m.ref
	}

	testkit.Await(t, "both sides count all frames", func() bool {
		in, _ := z.metric("frames_total", "a", "in")
		out, _ := a.metric("frames_total", "z", "out")
		return in == senders*each && out == senders*each
	})
}

// TestRelink: links close repeatedly under load. Envelopes must never arrive out of order or twice, whatever link they used. They must
// only arrive between OnLink's up and down.
func TestRelink(t *testing.T) {
	var mu sync.Mutex
	var last, count uint64
	var linked bool
	z := start(t, id("z", 2), func(o *Options) {
		o.Receive = func(_ NodeID, _ Lane, e *envelope.Envelope) {
			mu.Lock()
			defer mu.Unlock()
			if e.Ref <= last || !linked {
				t.Errorf("received ref %d after %d with linked = %v, want ascending refs on an open link", e.Ref, last, linked)
			}
			last = e.Ref
			count++
		}

		o.OnLink = func(_ NodeID, up bool, _ string) {
			mu.Lock()
			defer mu.Unlock()
			if linked == up {
				t.Errorf("OnLink(up = %v) was called twice in a row", up)
			}
			linked = up
		}
	})

	a := start(t, id("a", 1), nil)
	know(a, z)
	awaitFor := func() { // waits for an envelope of the new link: those of the old one may still be read
		testkit.Await(t, "the link is up", func() bool { return a.up(z.self()) && z.up(a.self()) })
		before := count2(&mu, &count)
		testkit.Await(t, "1,000 more messages arrive", func() bool { return count2(&mu, &count) > before+1000 })
	}

	done := make(chan struct{})
	var tasks sync.WaitGroup
	tasks.Go(func() {
		for ref := uint64(1); ; {
			select {
			case <-done:
				return
			default:
			}
			if a.Send(z.self(), text(ref, "x")) == nil {
				ref++
			} else {
				<-time.After(time.Millisecond)
			}
		}
	})

	for i := range 10 {
		awaitFor()
		who := a
		whom := z
		if i%2 == 1 {
			who = z
			whom = a
		}
		who.Cut(whom.self().Name, true)
		if who.up(whom.self()) {
			t.Error("Up = true after Cut, want false")
		}
		who.Cut(whom.self().Name, false)
	}

	awaitFor()
	close(done)
	tasks.Wait()
	testkit.Await(t, "all links are counted", func() bool { // the last link is counted a moment after it is up
		v, _ := a.metric("links_opened_total")
		return v >= 10
	})
}

func count2(mu *sync.Mutex, n *uint64) uint64 {
	mu.Lock()
	defer mu.Unlock()
	return *n
}

func TestQueueFull(t *testing.T) {
	hold := make(chan struct{})
	var got []uint64
	var mu sync.Mutex
	z := start(t, id("z", 2), func(o *Options) {
		receive := o.Receive
		o.Receive = func(from NodeID, lane Lane, e *envelope.Envelope) {
			if lane == Control {
				receive(from, lane, e)
				return
			}
			<-hold
			mu.Lock()
			defer mu.Unlock()
			got = append(got, e.Ref)
		}
	})

	a := start(t, id("a", 1), func(o *Options) {
		o.QueueBytes = 1 << 20
		o.Heartbeat = 10 * time.Second
	})
	know(a, z)
	awaitLinks(t, a, z)
	defer sync.OnceFunc(func() { close(hold) })()

	sent := 0
	for busy := 0; busy < 50; {
		switch err := a.Send(z.self(), text(uint64(sent+1), strings.Repeat("x", 32<<10))); err {
		case nil:
			sent++
			busy = 0
			if sent > 4096 {
				t.Fatal("Send never returned ErrBusy")
			}
		case ErrBusy:
			busy++
			<-time.After(time.Millisecond)
		default:
			t.Fatal(err)
		}
	}

	if q, up := a.Backlog(z.self()); !up || q > 1<<20 || q < 1<<19 {
		t.Errorf("Backlog = %d, %v; want 512 KiB to 1 MiB, true", q, up)
	}
	if q, up := a.Backlog(NodeID{Name: "nobody", Boot: 1}); up || q != 0 {
		t.Errorf("Backlog of an unknown node = %d, %v; want 0, false", q, up)
	}
	if v, _ := a.metric("dropped_total", "data", "busy"); v < 50 {
		t.Errorf("dropped_total for reason busy = %v, want at least 50", v)
	}
	if err := a.SendControl(z.self(), text(1, "control")); err != nil {
		t.Errorf("SendControl with a full data lane = %v, want nil", err)
	}

	testkit.Await(t, "the control message overtakes the queued data", func() bool { return len(z.messages()) == 1 })
	for range sent {
		hold <- struct{}{}
	}

	testkit.Await(t, "all messages arrive", func() bool { mu.Lock(); defer mu.Unlock(); return len(got) == sent })
	if !slices.IsSorted(got) {
		t.Error("queued messages arrived out of order")
	}
}

func TestCut(t *testing.T) {
	a := start(t, id("a", 1), nil)
	z := start(t, id("z", 2), nil)
	know(a, z)
	awaitLinks(t, a, z)
	a.Cut("z", true)
	testkit.Await(t, "the link closes on both sides", func() bool { return a.counted("down") == 1 && z.counted("down") == 1 })

	if !slices.Contains(a.history(), "down "+z.self().String()+" cut") {
		t.Errorf("link events = %v, want a close with reason cut", a.history())
	}

	testkit.Await(t, "z is rejected", func() bool { return a.refusals("us", RefusedCut) > 0 })
	if a.counted("up") != 1 {
		t.Errorf("linked while cut: %v", a.history())
	}

	a.Cut("z", false)
	awaitLinks(t, a, z)
}

// TestAllocations: in the steady state, sending and receiving an envelope allocates no memory.
func TestAllocations(t *testing.T) {
	done := make(chan struct{}, 1)
	z := start(t, id("z", 2), func(o *Options) {
		o.Receive = func(NodeID, Lane, *envelope.Envelope) { done <- struct{}{} }
	})
	a := start(t, id("a", 1), nil)
	know(a, z)
	awaitLinks(t, a, z)

	e := hot()
	allocs := testing.AllocsPerRun(2000, func() {
		if err := a.Send(z.self(), e); err != nil {
			t.Error(err)
		}
		<-done
	})
	if allocs > 0.05 {
		t.Errorf("allocations per envelope = %v, want 0", allocs)
	}
}

func hot() *envelope.Envelope {
	return &envelope.Envelope{Kind: envelope.Frames, Partition: 77, Term: 3, Conn: 12345, Key: "player/player-00001",
		Payload: make([]byte, 85)}
}
