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

func TestTwo(t *testing.T) {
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

	testkit.Await(t, "messages", func() bool { return len(a.messages()) == 1 && len(z.messages()) == 1 })
	if got, want := z.messages()[0], (message{a.self(), Data, 1, "data"}); got != want {
		t.Errorf("got %v, want %v", got, want)
	}
	if got, want := a.messages()[0], (message{z.self(), Control, 2, "control"}); got != want {
		t.Errorf("got %v, want %v", got, want)
	}

	testkit.Await(t, "state", func() bool { return z.stateOf(a.self()) == "state of a" })
	testkit.Await(t, "a round trip", func() bool { return a.Peers()[0].RTT > 0 })
	if p := a.Peers()[0]; p.ID != z.self() || !p.Up || p.DialError != "" {
		t.Errorf("peer %+v", p)
	}

	a.Mesh.mu.Lock()
	wireVersion := a.peers["z"].current.wireVersion
	a.Mesh.mu.Unlock()

	if wireVersion != 1 {
		t.Errorf("wire version %d, want 1", wireVersion)
	}
	if err := a.Send(id("nobody", 5), text(1, "")); err != ErrNoLink {
		t.Errorf("Send to a stranger: %v", err)
	}
	if err := a.Send(id("z", 3), text(1, "")); err != ErrNoLink {
		t.Errorf("Send to another life of a peer: %v", err)
	}
	if err := a.Send(z.self(), text(1, strings.Repeat("x", envelope.MaxSize))); err != ErrTooLarge {
		t.Errorf("Send of too much: %v", err)
	}
	if err := a.Send(z.self(), text(3, strings.Repeat("x", envelope.MaxSize-1000))); err != nil {
		t.Errorf("Send of the most: %v", err)
	}

	testkit.Await(t, "the largest message", func() bool { return len(z.messages()) == 2 })
	z.stop()
	testkit.Await(t, "the end", func() bool { return a.counted("down") == 1 })
	if v, _ := a.metric("link_up", "z"); v != 0 {
		t.Error("link_up is 1 after the end")
	}
}

func TestMesh_ThreeNodesAndLeave(t *testing.T) {
	a := start(t, id("a", 1), nil)
	b := start(t, id("b", 2), nil)
	c := start(t, id("c", 3), nil)
	know(a, b, c)
	awaitLinks(t, a, b, c)

	if _, found := a.metric("frames_total", "c"); !found {
		t.Error("no series for a peer")
	}

	a.SetPeers([]Peer{b.peerOf()})
	testkit.Await(t, "unwanted link ended", func() bool { return a.counted("down "+c.self().String()+" unwanted") == 1 })
	testkit.Await(t, "c comes again by itself", func() bool { return a.counted("up "+c.self().String()) == 2 })
	c.stop()
	testkit.Await(t, "c is gone", func() bool { return len(a.Peers()) == 1 })

	if _, found := a.metric("frames_total", "c"); found {
		t.Error("series of a peer that is gone")
	}
	if a.counted("down "+b.self().String()) > 0 {
		t.Errorf("another link ended: %v", a.history())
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
					t.Errorf("%s to %s: %v", n.self(), m.self(), err)
				}
			}
		}

		for _, n := range nodes {
			testkit.Await(t, "a message of each", func() bool { return len(n.messages()) == len(nodes)-1 })
			if n.counted("up") != len(nodes)-1 || n.counted("down") != 0 {
				t.Errorf("round %d, %s flapped: %v\n%s", round, n.self(), n.history(), n.logged())
			}
		}

		for _, n := range nodes {
			n.stop()
		}
	}
}

// TestOrder: many senders use both lanes and send more than the queues can hold. Every accepted envelope must arrive, in the order of its
// sender.
func TestOrder(t *testing.T) {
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
				testkit.Await(t, "room in the queue", func() bool {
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
	testkit.Await(t, "all", func() bool { return len(z.messages()) == senders*each })
	last := map[string]uint64{}
	for _, m := range z.messages() {
		if m.ref != last[m.text]+1 {
			t.Fatalf("sender %s: %d after %d", m.text, m.ref, last[m.text])
		}
		last[m.text] = m.ref
	}

	testkit.Await(t, "all frames to be counted on both sides", func() bool {
		in, _ := z.metric("frames_total", "a", "in")
		out, _ := a.metric("frames_total", "z", "out")
		return in == senders*each && out == senders*each
	})
}

// TestRelink: links end again and again under load. Envelopes must never arrive out of order or twice, whatever link they used. They must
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
				t.Errorf("%d after %d, linked %v", e.Ref, last, linked)
			}
			last = e.Ref
			count++
		}

		o.OnLink = func(_ NodeID, up bool, _ string) {
			mu.Lock()
			defer mu.Unlock()
			if linked == up {
				t.Errorf("linked %v twice", up)
			}
			linked = up
		}
	})

	a := start(t, id("a", 1), nil)
	know(a, z)
	awaitFor := func() { // waits for an envelope of the new link: those of the old one may still be read
		testkit.Await(t, "link", func() bool { return a.up(z.self()) && z.up(a.self()) })
		before := count2(&mu, &count)
		testkit.Await(t, "traffic", func() bool { return count2(&mu, &count) > before+1000 })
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
			t.Error("up while cut")
		}
		who.Cut(whom.self().Name, false)
	}

	awaitFor()
	close(done)
	tasks.Wait()
	testkit.Await(t, "all links to be counted", func() bool { // the last link is counted a moment after it is up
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
				t.Fatal("never busy")
			}
		case ErrBusy:
			busy++
			<-time.After(time.Millisecond)
		default:
			t.Fatal(err)
		}
	}

	if q, up := a.Backlog(z.self()); !up || q > 1<<20 || q < 1<<19 {
		t.Errorf("a backlog of %d bytes, link up: %v", q, up)
	}
	if q, up := a.Backlog(NodeID{Name: "nobody", Boot: 1}); up || q != 0 {
		t.Errorf("a backlog of %d bytes to nobody, link up: %v", q, up)
	}
	if v, _ := a.metric("dropped_total", "data", "busy"); v < 50 {
		t.Errorf("dropped_total busy: %v", v)
	}
	if err := a.SendControl(z.self(), text(1, "control")); err != nil {
		t.Errorf("control lane: %v", err)
	}

	testkit.Await(t, "control overtakes", func() bool { return len(z.messages()) == 1 })
	for range sent {
		hold <- struct{}{}
	}

	testkit.Await(t, "all", func() bool { mu.Lock(); defer mu.Unlock(); return len(got) == sent })
	if !slices.IsSorted(got) {
		t.Error("out of order")
	}
}

func TestCut(t *testing.T) {
	a := start(t, id("a", 1), nil)
	z := start(t, id("z", 2), nil)
	know(a, z)
	awaitLinks(t, a, z)
	a.Cut("z", true)
	testkit.Await(t, "ended on both sides", func() bool { return a.counted("down") == 1 && z.counted("down") == 1 })

	if !slices.Contains(a.history(), "down "+z.self().String()+" cut") {
		t.Errorf("history %v", a.history())
	}

	testkit.Await(t, "z is refused", func() bool { return a.refusals("us", RefusedCut) > 0 })
	if a.counted("up") != 1 {
		t.Errorf("linked while cut: %v", a.history())
	}

	a.Cut("z", false)
	awaitLinks(t, a, z)
}

// TestAllocations: once everything runs, sending and receiving an envelope allocates no memory.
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
		t.Errorf("%v allocations for one envelope", allocs)
	}
}

func hot() *envelope.Envelope {
	return &envelope.Envelope{Kind: envelope.Frames, Partition: 77, Term: 3, Conn: 12345, Key: "player/player-00001",
		Payload: make([]byte, 85)}
}
