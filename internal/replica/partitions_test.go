package replica

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"gamed/internal/envelope"
	"gamed/internal/shard"
	"gamed/internal/store/state"
	"gamed/internal/testkit/tier"
	"gamed/internal/wire"
)

// Each seed simulates one partition on a few nodes. A correct leader writes the tables, and they reach each node after a different
// delay. Links break and drop the messages in flight. A node may crash as long as another one has the complete state. Clients retry
// commands until they get a reply. In the end every acknowledged command must have been applied exactly once, and all copies must
// have the same state.
func TestSimPartitions(t *testing.T) {
	for seed := range tier.Seeds(t, tier.Pick(30, 30, 100), tier.SoakTime()) {
		w := newPartWorld(seed)
		if why := w.play(); why != "" {
			t.Fatalf("seed %d: %s\n%s", seed, why, strings.Join(w.trace, "\n"))
		}
	}
}

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const simPart = uint16(17)

var simKeys = func() (keys []string) {
	for i := 0; len(keys) < 5; i++ {
		if sw := fmt.Sprintf("player/p%d", i); shard.PartitionOf(sw) == simPart {
			keys = append(keys, sw)
		}
	}
	return keys
}()

type partWorld struct {
	r      *rand.Rand
	now    time.Time
	nodes  []*partNode
	links  map[[2]int][]partFrame
	tables []*shard.Table
	seats  seats // the roles in the latest table
	want   int   // the target number of copies
	acked  map[uint64]string
	open   map[uint64]string // commands without a reply, and their keys
	next   uint64
	calm   bool
	trace  []string
}

// seats lists the nodes in each role, by index.
type seats struct {
	owner, filling int // none if no node has the role
	copies         []int
}

const none = -1

type partFrame struct{ bytes []byte }

type partNode struct {
	w        *partWorld
	i        int
	id       envelope.NodeID
	dead     bool
	ps       *Partitions
	pol      *Policy
	table    int // index of the installed table
	entities map[string]*partEntity
	tasks    []func()
	filledBy uint64 // term of the last table in which it reported that the new copy had caught up
}

// partEntity is a list of the commands that took effect.
type partEntity struct {
	o    Outbox
	done []uint64
}

func (e *partEntity) whole(c *state.Change) {
	b := []byte{}
	for _, n := range e.done {
		b = wire.AppendUint(b, n)
	}
	c.Put("done", b)
	c.Put("pad", make([]byte, len(e.done)%8/7*pieceSize.Value())) // sometimes the state is so large that it is sent in pieces
}

func parseDone(s state.Sections) (done []uint64) {
	for c := wire.NewCursor(s["done"]); len(c.Rest()) > 0; {
		n, _ := c.Uint()
		done = append(done, n)
	}
	return done
}

func newPartWorld(seed uint64) *partWorld {
	w := &partWorld{r: rand.New(rand.NewPCG(seed, 7)), now: time.Unix(1e9, 0), links: map[[2]int][]partFrame{},
		acked: map[uint64]string{}, open: map[uint64]string{}, want: 1 + int(seed%2)}
	n := 3 + int(seed%3)
	t := &shard.Table{Cluster: 1}
	for i := range n {
		t.Members = append(t.Members,
			shard.Member{ID: shard.MemberID(i + 1), Node: envelope.NodeID{Name: fmt.Sprint("n", i), Boot: uint64(i + 1)}})
	}

	w.tables = []*shard.Table{t}
	w.seats = seats{owner: none, filling: none}
	w.write(func(s *seats) { s.owner = 0 })
	w.tables = w.tables[1:]

	for i := range n {
		w.nodes = append(w.nodes, w.newNode(i))
	}
	return w
}

func (w *partWorld) logf(format string, a ...any) {
	w.trace = append(w.trace, fmt.Sprintf(format, a...))
}

func (w *partWorld) newNode(i int) *partNode {
	n := &partNode{w: w, i: i, id: w.tables[0].Members[i].Node, entities: map[string]*partEntity{}}
	n.ps = NewPartitions(PartitionsOptions{Self: n.id, Now: func() time.Time { return w.now },
		HasSendCapacity: func(envelope.NodeID) bool { return w.r.IntN(4) > 0 },
		Send: func(to envelope.NodeID, e *envelope.Envelope) error {
			j := int(to.Boot) - 1
			if w.nodes[j].dead || w.r.IntN(300) == 0 && !w.calm {
				return shard.ErrBusy
			}
			w.links[[2]int{i, j}] = append(w.links[[2]int{i, j}], partFrame{e.Append(nil)})
			return nil
		},
		SendCommitted: func(e *envelope.Envelope, _ envelope.NodeID) { // a reply to a client
			if key, ok := w.open[e.Ref]; ok {
				w.logf("%d acknowledged by n%d, table %d", e.Ref, i, w.tables[n.table].Term)
				w.acked[e.Ref] = key
				delete(w.open, e.Ref)
			}
		},
		ReadWholeState: func(key string, f func(*state.Change)) {
			n.tasks = append(n.tasks, func() {
				x := n.entities[key]
				if x == nil {
					f(nil)
					return
				}
				var c state.Change
				x.whole(&c)
				f(&c)
			})
		},
		Wake: func() {},
		Filled: func(table uint64, parts shard.PartitionSet) {
			if parts.Has(simPart) {
				n.filledBy = table
			}
		},
	})

	n.pol = &Policy{Partitions: n.ps}
	n.install(0)
	return n
}

func (n *partNode) install(i int) {
	n.table = i
	n.w.logf("n%d installs %d", n.i, n.w.tables[i].Term)
	c := n.ps.Install(n.w.tables[i])
	if len(c.Lost) == 0 {
		return
	}

	n.tasks = append(n.tasks, func() { // the worker releases its entities
		for key, e := range n.entities {
			var c state.Change
			e.whole(&c)
			n.ps.Put(key, simPart, c.Sections())
		}
		n.entities = map[string]*partEntity{}
		n.ps.Released([]uint16{simPart})
	})
}

// command applies a client's command once, and replies to every retry.
func (n *partNode) command(key string, ref uint64) {
	if !n.ps.Owns(simPart) {
		return
	}

	e := n.entities[key]
	if e == nil {
		e = &partEntity{}
		if s, _ := n.ps.Take(key, simPart); s != nil {
			e.done = parseDone(s)
			e.o.Restored(n.pol, key, s, e.whole)
		}
		n.entities[key] = e
	}

	var c state.Change
	if !slices.Contains(e.done, ref) {
		e.done = append(e.done, ref)
		e.whole(&c)
	}

	e.o.ToNode(n.id, &envelope.Envelope{Kind: envelope.Out, Ref: ref})
	e.o.Finish(n.pol, key, &c)
}

func (w *partWorld) latest() *shard.Table { return w.tables[len(w.tables)-1] }

// write makes the next table.
func (w *partWorld) write(change func(*seats)) {
	t := *w.latest()
	owner := w.seats.owner
	change(&w.seats)
	t.Term++
	assignment := &t.Assignments[simPart]
	assignment.Term = t.Term
	assignment.Replicas = nil

	if w.seats.owner != owner {
		assignment.OwnerTerm = t.Term
	}

	name := func(role shard.Role, nodes ...int) {
		for _, i := range nodes {
			if i != none {
				assignment.Replicas = append(assignment.Replicas, shard.Replica{Member: shard.MemberID(i + 1), Role: role})
			}
		}
	}

	name(shard.Owner, w.seats.owner)
	name(shard.Copy, w.seats.copies...)
	name(shard.Filling, w.seats.filling)
	w.tables = append(w.tables, t.Seal())
	w.logf("table %d: %+v", t.Term, w.seats)
}

// plan writes the next table, if one is possible.
func (w *partWorld) plan() {
	s := w.seats
	isFree := func(i int) bool { return !w.nodes[i].dead && i != s.owner && !slices.Contains(s.copies, i) }
	needsCopy := len(s.copies) < w.want || !w.calm && w.r.IntN(3) == 0
	switch {
	case s.filling != none && w.nodes[s.owner].filledBy == w.latest().Term:
		w.write(func(s *seats) {
			s.copies = append(s.copies, s.filling)
			s.filling = none
		})
	case s.filling == none && needsCopy:
		order := w.r.Perm(len(w.nodes))
		if at := slices.IndexFunc(order, isFree); at >= 0 {
			w.write(func(s *seats) { s.filling = order[at] })
		}
	case len(s.copies) > w.want:
		at := w.r.IntN(len(s.copies))
		w.write(func(s *seats) { s.copies = slices.Delete(s.copies, at, at+1) })
	case !w.calm && len(s.copies) > 0:
		at := w.r.IntN(len(s.copies))
		w.write(func(s *seats) { s.owner, s.copies[at] = s.copies[at], s.owner })
	}
}

// crash kills a node, unless it has the only complete state, and writes a table without it.
func (w *partWorld) crash(i int) {
	alive := slices.DeleteFunc(slices.Clone(w.nodes), func(n *partNode) bool { return n.dead })
	isLastHolder := w.seats.owner == i && len(w.seats.copies) == 0
	if w.nodes[i].dead || len(alive) <= 2 || isLastHolder {
		return
	}

	w.logf("crash n%d, which has table %d", i, w.tables[w.nodes[i].table].Term)
	w.nodes[i].dead = true
	for j := range w.nodes {
		delete(w.links, [2]int{i, j})
		delete(w.links, [2]int{j, i})
	}

	w.write(func(s *seats) {
		s.copies = slices.DeleteFunc(s.copies, func(c int) bool { return c == i })
		if s.owner == i {
			s.owner = s.copies[0]
			s.copies = s.copies[1:]
		}
		if s.filling == i {
			s.filling = none
		}
	})
}

func (w *partWorld) step() {
	w.now = w.now.Add(time.Duration(w.r.IntN(10)) * time.Millisecond)
	i := w.r.IntN(len(w.nodes))
	n := w.nodes[i]
	if n.dead {
		return
	}

	switch sw := w.r.IntN(100); {
	case sw < 45: // a frame arrives
		for j := range w.nodes {
			l := [2]int{j, i}
			if q := w.links[l]; len(q) > 0 && w.r.IntN(2) == 0 {
				w.links[l] = q[1:]
				n.receive(w.nodes[j].id, q[0].bytes)
				return
			}
		}
	case sw < 60:
		if len(n.tasks) > 0 {
			f := n.tasks[0]
			n.tasks = n.tasks[1:]
			f()
		}
	case sw < 70:
		n.ps.Tick(w.now)
		n.ps.SendSnapshots()
	case sw < 85: // a client sends a call, or retries an open one, to the owner in its gateway's table
		if !w.calm && w.r.IntN(2) == 0 {
			w.next++
			w.open[w.next] = simKeys[w.r.IntN(len(simKeys))]
		}
		refs := make([]uint64, 0, len(w.open))
		for ref := range w.open {
			refs = append(refs, ref)
		}
		if len(refs) > 0 {
			slices.Sort(refs)
			ref := refs[w.r.IntN(len(refs))]
			if o, ok := w.tables[n.table].OwnerOf(simPart); ok && !w.nodes[o.Boot-1].dead {
				w.nodes[o.Boot-1].command(w.open[ref], ref)
			}
		}
	case sw < 92: // a table arrives
		if last := len(w.tables) - 1; n.table < last {
			n.install(n.table + 1 + w.r.IntN(last-n.table))
		}
	case sw < 95:
		w.plan()
	case w.calm:
	case sw < 97: // a link breaks
		j := w.r.IntN(len(w.nodes))
		w.links[[2]int{i, j}], w.links[[2]int{j, i}] = nil, nil
	case sw == 97 && w.r.IntN(4) == 0:
		w.crash(i)
	}
}

func (n *partNode) receive(from envelope.NodeID, b []byte) {
	var e envelope.Envelope
	if err := e.Decode(b); err != nil {
		panic(err)
	}
	n.w.logf("n%d receives %v %s from %s", n.i, e.Kind, e.Key, from.Name)
	n.ps.Receive(from, &e)
}

// held returns the applied commands in this node's state of an entity.
func (n *partNode) held(key string) []uint64 {
	if e := n.entities[key]; e != nil {
		return e.done
	}
	s, _ := n.ps.Peek(key)
	return parseDone(s)
}

// complete checks that the owner and all copies in the latest table have every acknowledged command. It returns the violation, or "".
func (w *partWorld) complete() string {
	for _, i := range append([]int{w.seats.owner}, w.seats.copies...) {
		n := w.nodes[i]
		for ref, key := range w.acked {
			if !n.dead && !slices.Contains(n.held(key), ref) {
				return fmt.Sprintf("n%d is missing acknowledged command %d of %s", n.i, ref, key)
			}
		}
	}
	return ""
}

func (w *partWorld) play() string {
	for i := range 3000 {
		w.step()
		if i%50 > 0 {
			continue
		}
		if why := w.complete(); why != "" {
			return why
		}
	}

	w.calm = true
	for range 200 {
		for range 200 {
			w.step()
		}
		if len(w.open) == 0 && w.settled() == "" {
			return w.judge()
		}
	}
	return fmt.Sprintf("no convergence: %d commands are unacknowledged, %s", len(w.open), w.settled())
}

func (w *partWorld) settled() string {
	alive := 0
	for _, n := range w.nodes {
		if !n.dead {
			alive++
			if n.table != len(w.tables)-1 || len(n.tasks) > 0 {
				return "n" + strconv.Itoa(n.i) + " is behind"
			}
		}
	}

	if w.seats.filling != none || len(w.seats.copies) != min(w.want, alive-1) {
		return fmt.Sprintf("%+v", w.seats)
	}
	return ""
}

func (w *partWorld) judge() string {
	owner := w.nodes[w.seats.owner]
	for _, key := range simKeys {
		var want []uint64
		for ref, sw := range w.acked {
			if sw == key {
				want = append(want, ref)
			}
		}

		slices.Sort(want)
		var got []uint64
		if e := owner.entities[key]; e != nil {
			got = slices.Clone(e.done)
		} else if s, ok := owner.ps.Peek(key); ok {
			got = parseDone(s)
		}

		slices.Sort(got)
		if !slices.Equal(got, want) {
			return fmt.Sprintf("%s: %s", key, diff(got, want))
		}

		for _, i := range w.seats.copies {
			c := w.nodes[i]
			s, _ := c.ps.Peek(key)
			if copied := parseDone(s); !slices.Equal(slices.Sorted(slices.Values(copied)), want) {
				return fmt.Sprintf("the copy n%d of %s: %s", c.i, key, diff(copied, want))
			}
		}
	}
	return ""
}

// diff describes which commands are lost or duplicated.
func diff(got, want []uint64) string {
	count := map[uint64]int{}
	for _, n := range got {
		count[n]++
	}
	for _, n := range want {
		count[n]--
	}

	var extra, lost []uint64
	for n, c := range count {
		if c > 0 {
			extra = append(extra, n)
		} else if c < 0 {
			lost = append(lost, n)
		}
	}
	return fmt.Sprintf("lost %v, duplicated %v", lost, extra)
}
