package shard

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"gamed/internal/envelope"
	"gamed/internal/shard/actor"
	"gamed/internal/testkit/tier"
)

// net connects the routers of a test. A message waits in the queue of its pair of nodes until deliver is called.
type net struct {
	mu    sync.Mutex // guards what follows
	nodes map[NodeID]*node
	wire  []packet
	sends int
}

type packet struct {
	from, to NodeID
	b        []byte
}

// node is a router that records what it receives.
type node struct {
	net     *net
	id      NodeID
	router  *Router
	posted  []envelope.Envelope
	noded   []envelope.Envelope
	refused []error
	full    error // the error that Post returns
	down    error // the error that Send returns
}

func newNet(names ...string) (*net, []*node) {
	n := &net{nodes: map[NodeID]*node{}}
	var list []*node
	for i, name := range names {
		d := &node{net: n, id: id(name, uint64(i+1))}
		d.router = NewRouter(d.id, d, d)
		n.nodes[d.id] = d
		list = append(list, d)
	}
	return n, list
}

func clone(e *envelope.Envelope) envelope.Envelope {
	c := *e
	c.Key = string([]byte(e.Key))
	c.Payload = bytes.Clone(e.Payload)
	return c
}

func (d *node) Post(e *envelope.Envelope) error {
	d.net.mu.Lock()
	defer d.net.mu.Unlock()
	if d.full == nil {
		d.posted = append(d.posted, clone(e))
	}
	return d.full
}

func (d *node) HandleForNode(_ NodeID, e *envelope.Envelope) {
	d.net.mu.Lock()
	defer d.net.mu.Unlock()
	d.noded = append(d.noded, clone(e))
}

func (d *node) HandleRefused(_ NodeID, _ *envelope.Envelope, reason error) {
	d.net.mu.Lock()
	defer d.net.mu.Unlock()
	d.refused = append(d.refused, reason)
}

func (d *node) Send(to NodeID, e *envelope.Envelope) error {
	d.net.mu.Lock()
	defer d.net.mu.Unlock()
	if d.down == nil {
		d.net.sends++
		d.net.wire = append(d.net.wire, packet{d.id, to, e.Append(nil)})
	}
	return d.down
}

func (d *node) posts() []envelope.Envelope {
	d.net.mu.Lock()
	defer d.net.mu.Unlock()
	return slices.Clone(d.posted)
}

func (d *node) forNode() []envelope.Envelope {
	d.net.mu.Lock()
	defer d.net.mu.Unlock()
	return slices.Clone(d.noded)
}

func (d *node) refusals() []error {
	d.net.mu.Lock()
	defer d.net.mu.Unlock()
	return slices.Clone(d.refused)
}

func (n *net) sent() int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.sends
}

// deliver delivers messages until none is left, and returns their number.
func (n *net) deliver() (count int) {
	for ; ; count++ {
		n.mu.Lock()
		if len(n.wire) == 0 {
			n.mu.Unlock()
			return count
		}
		p := n.wire[0]
		n.wire = n.wire[1:]
		n.mu.Unlock()
		var e envelope.Envelope
		if err := e.Decode(p.b); err != nil {
			panic(err)
		}
		n.nodes[p.to].router.Receive(p.from, &e)
	}
}

// run advances simulated time, and delivers messages every millisecond.
func (n *net) run(d time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end); {
		n.deliver()
		time.Sleep(time.Millisecond)
		synctest.Wait()
	}
	n.deliver()
}

func cast(key string, n int) *envelope.Envelope {
	return &envelope.Envelope{Kind: envelope.Cast, Key: key, Ref: uint64(n)}
}

func refs(list []envelope.Envelope) (out []uint64) {
	for _, e := range list {
		out = append(out, e.Ref)
	}
	return out
}

func TestRoute_DeliversLocallyOrInOneHop(t *testing.T) {
	n, d := newNet("a", "b")
	tab := tableOf(7, d[0].id, d[1].id)
	d[0].router.Install(tab)
	d[1].router.Install(tab)

	isOwned := keyIn(0, "x")
	theirs := keyIn(1, "x")
	if !d[0].router.Owns(PartitionOf(isOwned)) || d[0].router.Owns(PartitionOf(theirs)) ||
		!d[0].router.Owns(0) || d[0].router.Owns(Partitions) {
		t.Fatal("Owns: want true for partition 0, and false for partition 1 and for one out of range")
	}
	if err := errors.Join(d[0].router.Route(cast(isOwned, 1)), d[0].router.Route(cast(theirs, 2))); err != nil {
		t.Fatal(err)
	}

	n.deliver()
	if n.sent() != 1 || len(d[0].posts()) != 1 || len(d[1].posts()) != 1 {
		t.Fatalf("sends = %d, posts = %d on a and %d on b; want 1 each", n.sent(), len(d[0].posts()), len(d[1].posts()))
	}

	e := d[1].posts()[0]
	if e.Ref != 2 || e.Key != theirs || e.Partition != 1 || e.Term != 7 || e.Node != d[0].id || e.Hops != 0 {
		t.Fatalf("delivered envelope = %+v, want Ref 2, Partition 1, Term 7, Node a and Hops 0", e)
	}
}

func TestRoute_ReturnsCauseOfFailure(t *testing.T) {
	_, d := newNet("a", "b")
	if err := d[0].router.Route(cast("player/ann", 1)); !errors.Is(err, ErrNoOwner) {
		t.Fatalf("Route without a table = %v, want ErrNoOwner", err)
	}

	d[0].router.Install(tableOf(1, d[0].id, d[1].id))
	d[0].full = actor.ErrFull
	d[0].down = ErrBusy
	if err := d[0].router.Route(cast(keyIn(0, "x"), 1)); !errors.Is(err, actor.ErrFull) {
		t.Fatalf("Route to a full mailbox = %v, want ErrFull", err)
	}
	if err := d[0].router.Route(cast(keyIn(1, "x"), 1)); !errors.Is(err, ErrBusy) {
		t.Fatalf("Route to a full send queue = %v, want ErrBusy", err)
	}
	if err := d[0].router.ToNode(d[1].id, cast("", 1)); !errors.Is(err, ErrBusy) {
		t.Fatalf("ToNode with a full send queue = %v, want ErrBusy", err)
	}
	if err := d[0].router.ToNode(d[0].id, cast("", 1)); err != nil || len(d[0].forNode()) != 1 {
		t.Fatalf("ToNode(self) = %v with %d deliveries, want nil and 1", err, len(d[0].forNode()))
	}
}

func TestRouter_FullReceiverRejects(t *testing.T) {
	n, d := newNet("a", "b")
	tab := tableOf(1, d[0].id, d[1].id)
	d[0].router.Install(tab)
	d[1].router.Install(tab)
	d[1].full = actor.ErrFull
	_ = d[0].router.Route(cast(keyIn(1, "x"), 1))
	n.deliver()
	if len(d[1].refusals()) != 1 || !errors.Is(d[1].refusals()[0], actor.ErrFull) {
		t.Fatalf("rejections = %v, want one ErrFull", d[1].refusals())
	}
}

// An envelope with a wrong partition, or with a malformed payload, does no harm.
func TestRouter_ToleratesMalformedEnvelopes(t *testing.T) {
	tier.InFakeTime(t, func(t *testing.T) {
		n, d := newNet("a", "b")
		d[0].router.Install(tableOf(1, d[0].id))
		wrong := cast(keyIn(5, "x"), 1)
		for _, partition := range []uint16{0, 6, Partitions, None} {
			e := *wrong
			e.Partition = partition
			d[0].router.Receive(d[1].id, &e)
		}

		if len(d[0].posts()) != 4 {
			t.Fatalf("posts = %d, want 4", len(d[0].posts()))
		}

		for _, e := range d[0].posts() {
			if e.Partition != 5 {
				t.Fatalf("Partition = %d, want 5, computed from the key", e.Partition)
			}
		}

		out := envelope.Envelope{Kind: envelope.Out, Conn: 1}
		for name, payload := range map[string][]byte{"nothing": nil, "garbage": {0xc1}, "a bomb": {0xdd, 0xff, 0xff, 0xff, 0xff},
			"what is for no entity": out.Append(nil), "itself": (&envelope.Envelope{Kind: envelope.Moved}).Append(nil)} {
			d[0].router.Receive(d[1].id, &envelope.Envelope{Kind: envelope.Moved, Payload: payload})
			time.Sleep(time.Second)
			synctest.Wait()
			if len(d[0].posts()) != 4 || len(d[0].forNode()) != 0 || n.sent() != 0 || len(d[0].refusals()) != 0 {
				t.Fatalf("Moved with payload %q had an effect, want it ignored", name)
			}
		}
	})
}

func TestReroute_StopsAtMaxHops(t *testing.T) {
	n, d := newNet("a", "b")
	d[0].router.Install(tableOf(1, d[1].id))
	e := reply("player/ann", 1)
	for range maxHops {
		d[0].router.Reroute(e)
	}
	if n.sent() != maxHops || len(d[0].refusals()) != 0 {
		t.Fatalf("sends = %d, rejections = %d; want %d and 0", n.sent(), len(d[0].refusals()), maxHops)
	}

	d[0].router.Reroute(e)
	if n.sent() != maxHops || len(d[0].refusals()) != 1 || !errors.Is(d[0].refusals()[0], ErrNoOwner) {
		t.Fatalf("sends = %d, rejections = %v; want %d and one ErrNoOwner", n.sent(), d[0].refusals(), maxHops)
	}
}

// Tables change under load, at a different time on each node. No reply may be lost without a rejection, and none may arrive twice.
func TestRouter_TableChangesLoseNothingSilently(t *testing.T) {
	tier.InFakeTime(t, func(t *testing.T) {
		n, d := newNet("a", "b", "c")
		tables := []*Table{tableOf(1, d[0].id), tableOf(2, d[0].id, d[1].id), tableOf(3, d[1].id, d[2].id, d[0].id), tableOf(4, d[2].id)}
		for _, x := range d {
			x.router.Install(tables[0])
		}

		sent := 0
		for step := range 300 {
			if step%75 == 0 && step/75 < len(tables) {
				for i, x := range d {
					time.AfterFunc(time.Duration(i*7)*time.Millisecond, func() { x.router.Install(tables[step/75]) })
				}
			}
			for i, x := range d {
				sent++
				if err := x.router.Route(reply(fmt.Sprintf("player/p%d", step%10), step*10+i)); err != nil {
					t.Fatal(err)
				}
			}
			n.run(time.Millisecond)
		}

		n.run(2 * time.Second)
		seen := map[uint64]int{}
		refused := 0
		for _, x := range d {
			for _, e := range x.posts() {
				seen[e.Ref]++
			}
			refused += len(x.refusals())
			x.router.Close()
		}

		for ref, times := range seen {
			if times != 1 {
				t.Fatalf("message %d was delivered %d times, want 1", ref, times)
			}
		}

		if len(seen)+refused != sent {
			t.Fatalf("%d delivered and %d rejected, want %d in total", len(seen), refused, sent)
		}
		if refused > sent/20 {
			t.Fatalf("%d of %d messages rejected, want at most 5 %%", refused, sent)
		}
	})
}

func reply(key string, ref int) *envelope.Envelope {
	e := cast(key, ref)
	e.Kind = envelope.Reply
	return e
}

// A rerouted call or cast could be overtaken by later ones.
func TestRouter_NeverReroutesCallsOrCasts(t *testing.T) {
	n, d := newNet("a", "b")
	r := d[0].router
	r.Install(tableOf(2, d[1].id))
	r.Reroute(cast("player/ann", 1))
	r.Receive(d[1].id, cast("player/ann", 2))
	if err := r.Route(&envelope.Envelope{Kind: envelope.Frames, Key: "player/ann", Term: 1}); err != nil || n.sent() != 0 {
		t.Errorf("sends = %d, Route = %v; want 0 and nil", n.sent(), err)
	}
}

func TestRouter_CutOffNodeDoesNotReachRelaysOfMajority(t *testing.T) {
	_, nodes := newNet("self", "minority", "majority")
	self, minority, majority := nodes[0], nodes[1], nodes[2]
	self.router.Install(TableOf(5, majority.id, self.id, minority.id).CutOff([]NodeID{self.id, minority.id}))

	for _, c := range []struct {
		to   *node
		kind envelope.Kind
		want error
	}{
		{to: majority, kind: envelope.Position, want: ErrNoLink},
		{to: majority, kind: envelope.NodeReply},
		{to: minority, kind: envelope.Position},
	} {
		if err := self.router.ToNode(c.to.id, &envelope.Envelope{Kind: c.kind}); !errors.Is(err, c.want) {
			t.Errorf("ToNode(%s, %v) = %v, want %v", c.to.id.Name, c.kind, err, c.want)
		}
	}
}
