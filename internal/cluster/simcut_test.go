package cluster

import (
	"cmp"
	"context"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"gamed/internal/shard"
	"gamed/internal/testkit/simnet"
)

// oneWay cuts the traffic from some nodes to others, given by their numbers. If what is 0, it heals the cut.
func (w *world) oneWay(from, to []int, what simnet.Traffic) {
	for _, i := range from {
		for _, j := range to {
			w.net.Cut(hostOf(i), hostOf(j), what)
		}
	}
}

// via returns the name of the third node over which a node reaches another one, or "".
func (n *simNode) via(o *simNode) string {
	for _, m := range n.Members() {
		if m.Node == o.self {
			return m.Via
		}
	}
	return ""
}

// checkFlapping checks how often partitions moved, as each node saw it: on the whole at most once in ten seconds, and at most ten times in
// a minute. Some moves are needed, because a lost node must be replaced immediately, and a node that comes back for the first time is
// accepted immediately.
func (w *world) checkFlapping(since time.Time) {
	w.t.Helper()
	w.checkMovesForBalance(since)
	for _, n := range w.live() {
		tables := n.tablesSince(since)
		if slices.ContainsFunc(tables, func(t simTable) bool { return len(t.Nodes) == 1 }) {
			continue // a node that is cut off loses all owners at each cut, and finds them again at each heal
		}

		_, times := moves(tables)
		all := int(time.Since(since)/(10*time.Second)) + 3
		most := 0
		which := uint16(0)
		for p, at := range times {
			if len(at) > all {
				w.t.Errorf("seed %d: %s: partition %d moved %d times in %v, want at most %d", w.seed, n.self, p, len(at), time.Since(since), all)
				return
			}
			for i := range at {
				k := i
				for k < len(at) && at[k].Sub(at[i]) < time.Minute {
					k++
				}
				if k-i > most {
					most = k - i
					which = p
				}
			}
		}

		w.t.Logf("%s: at most %d moves a minute", n.self, most)
		if most > 10 {
			w.t.Errorf("seed %d: %s: partition %d moved %d times in a minute, want at most 10", w.seed, n.self, which, most)
		}
	}
}

// checkMovesForBalance checks that no partition left a healthy owner within 10 s of its last move. A table counts from its first
// installation, because a node with bad links gets several at once.
func (w *world) checkMovesForBalance(since time.Time) {
	w.t.Helper()
	var tables []simTable
	for _, n := range w.live() {
		tables = append(tables, n.tablesSince(since)...)
	}
	tables = slices.DeleteFunc(tables, func(t simTable) bool { return t.IsCutOff })
	slices.SortFunc(tables, func(a, b simTable) int { return cmp.Or(cmp.Compare(a.Term, b.Term), a.at.Compare(b.at)) })

	var movedAt [shard.Partitions]time.Time
	for i, next := range tables[1:] {
		for p := range uint16(shard.Partitions) {
			was, _ := tables[i].OwnerOf(p)
			if is, _ := next.OwnerOf(p); is == was {
				continue
			}
			isForBalance := next.Has(was) && !next.MemberByName(was.Name).IsGivingAway()
			if rest := next.at.Sub(movedAt[p]); isForBalance && rest < 10*time.Second {
				w.t.Errorf("seed %d: table %d moved partition %d for balance %v after its last move, want 10 s", w.seed, next.Term, p, rest)
				return
			}
			movedAt[p] = next.at
		}
	}
}

// A link, or all links of a kind, fails in some way between live nodes that others still reach. The link must take a detour, and nothing
// may move.
func TestSimLinkFails(t *testing.T) {
	all := []int{0, 1, 2, 3, 4}
	for name, c := range map[string]struct {
		cut   func(*world, simnet.Traffic) // 0 heals the cut
		what  simnet.Traffic
		found bool // the link between 1 and 3 takes a detour
	}{
		"one way":            {func(w *world, c simnet.Traffic) { w.oneWay([]int{1}, []int{3}, c) }, simnet.All, true},
		"the other way":      {func(w *world, c simnet.Traffic) { w.oneWay([]int{3}, []int{1}, c) }, simnet.All, true},
		"both ways":          {func(w *world, c simnet.Traffic) { w.part([]int{1}, []int{3}, c) }, simnet.All, true},
		"the leader's":       {func(w *world, c simnet.Traffic) { w.part([]int{0, 1}, []int{3}, c) }, simnet.All, true},
		"one bridge":         {func(w *world, c simnet.Traffic) { w.part([]int{0, 1}, []int{3, 4}, c) }, simnet.All, true},
		"a link's TCP":       {func(w *world, c simnet.Traffic) { w.part([]int{1}, []int{3}, c) }, simnet.Streams, true},
		"a link's TCP, once": {func(w *world, c simnet.Traffic) { w.oneWay([]int{1}, []int{3}, c) }, simnet.Streams, true},
		"a link's UDP":       {func(w *world, c simnet.Traffic) { w.part([]int{1}, []int{3}, c) }, simnet.Packets, false},
		"a node's UDP":       {func(w *world, c simnet.Traffic) { w.part([]int{1}, []int{0, 2, 3, 4}, c) }, simnet.Packets, false},
		"a node's UDP, in":   {func(w *world, c simnet.Traffic) { w.oneWay([]int{0, 2, 3, 4}, []int{1}, c) }, simnet.Packets, false},
		"a node's UDP, out":  {func(w *world, c simnet.Traffic) { w.oneWay([]int{1}, []int{0, 2, 3, 4}, c) }, simnet.Packets, false},
		"all UDP":            {func(w *world, c simnet.Traffic) { w.part(all, all, c) }, simnet.Packets, false},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(w *world) {
				w.form(5, nil)
				time.Sleep(watched(5*time.Second, 20*time.Second))
				began := time.Now()
				a := w.nodes[1]
				b := w.nodes[3]
				c.cut(w, c.what)

				if c.found {
					t.Logf("detour after %v", w.within(5*time.Second, "detour", func() bool { return a.via(b) != "" && b.via(a) != "" && w.whole() }))
				}

				time.Sleep(watched(20*time.Second, 30*time.Second))
				for _, n := range w.live() {
					tables := n.tablesSince(began)
					if moved, _ := moves(tables); moved > 0 || len(tables) > 1 {
						t.Errorf("%s: %d new tables and %d moves, want none", n.self, len(tables)-1, moved)
					}
					if downs := n.eventsOf(began, EventLinkDown); len(downs) > 0 && !c.found {
						t.Errorf("%s: closed links = %v, want none", n.self, downs)
					}
				}

				c.cut(w, 0)
				w.within(7*time.Second, "direct link", func() bool { return a.via(b) == "" && w.whole() })
			})
		})
	}
}

// The leader reaches a node over a detour. The death of that node must be detected as fast as any other.
func TestSimDetour_DeathIsDetected(t *testing.T) {
	for limit, end := range map[time.Duration]func(*world, int){time.Second: (*world).kill, 3500 * time.Millisecond: (*world).fell} {
		simulate(t, func(w *world) {
			w.form(4, func(o *Options) { o.Expect = 4 })
			w.part([]int{0}, []int{1}, simnet.All)
			w.within(5*time.Second, "detour", func() bool { return w.nodes[0].via(w.nodes[1]) != "" })
			end(w, 1)
			t.Log(w.within(limit, "survivors' table", w.whole))
		})
	}
}

// firewall refuses the connections to some addresses, as if no process listened there.
type firewall struct {
	network
	refuses func(addr string) bool
}

func (f firewall) dial(ctx context.Context, addr string) (net.Conn, error) {
	if f.refuses(addr) {
		return nil, syscall.ECONNREFUSED
	}
	return f.network.dial(ctx, addr)
}

// A firewall resets and refuses the connections between two nodes. Then the third nodes of their detours are killed. Each time the two see
// a closed link and a closed port, as after a crash. They must not declare each other dead.
func TestSimDetour_FailureIsNotDeath(t *testing.T) {
	simulate(t, func(w *world) {
		var on atomic.Bool
		w.form(4, func(o *Options) {
			other := map[string]string{"gamed-1": "10.0.0.2:7301", "gamed-2": "10.0.0.1:7301"}[o.Name]
			o.Expect, o.network = 4, firewall{o.network, func(addr string) bool { return on.Load() && addr == other }}
		})
		time.Sleep(5 * time.Second)
		a := w.nodes[0]
		b := w.nodes[1]
		began := time.Now()
		on.Store(true)
		// With this delay, opening a detour takes longer than writing a new table after a crash.
		w.net.SetWeather(simnet.Weather{Delay: 4 * time.Millisecond, Jitter: time.Millisecond})
		w.net.Sever(hostOf(0), hostOf(1))
		time.Sleep(time.Second)

		for range 2 {
			if !w.whole() || a.via(b) == "" {
				t.Fatalf("no detour: %s", w.state())
			}
			w.kill(map[string]int{"gamed-3": 2, "gamed-4": 3}[a.via(b)])
			time.Sleep(10 * time.Second)
		}

		for _, table := range a.tablesSince(began) {
			awaited := false
			for _, m := range table.Missing {
				awaited = awaited || m.ID == b.self && !m.Dead
			}
			if !table.Has(b.self) && (!awaited || table.at.Sub(began) < 10*time.Second) {
				t.Errorf("term %d removed a live node: Missing = %v", table.Term, table.Missing)
			}
		}
	})
}

// All connections are reset repeatedly. The nodes reconnect, and no partition moves.
func TestSimResets(t *testing.T) {
	simulate(t, func(w *world) {
		w.form(5, nil)
		time.Sleep(20 * time.Second)
		began := time.Now()

		for range 20 {
			for i := range 5 {
				for j := range i {
					w.net.Sever(hostOf(i), hostOf(j))
				}
			}
			w.within(time.Second, "full mesh", w.whole)
			time.Sleep(3 * time.Second)
		}

		for _, n := range w.live() {
			if tables := n.tablesSince(began); len(tables) > 1 {
				t.Errorf("%s: new tables = %d, want 0", n.self, len(tables)-1)
			}
			if downs := n.eventsOf(began, EventLinkDown); len(downs) < 20 {
				t.Errorf("%s: link resets = %d, want at least 20", n.self, len(downs))
			}
		}
	})
}

// A node cannot send, or cannot receive, or both. It leaves the table, and both sides continue. Afterwards there is one cluster again.
func TestSimNodeCutOff(t *testing.T) {
	others := []int{0, 1, 3, 4}
	for name, c := range map[string]struct {
		cut  func(*world, simnet.Traffic)
		what simnet.Traffic
	}{
		"deaf":        {func(w *world, c simnet.Traffic) { w.oneWay(others, []int{2}, c) }, simnet.All},
		"mute":        {func(w *world, c simnet.Traffic) { w.oneWay([]int{2}, others, c) }, simnet.All},
		"cut off":     {func(w *world, c simnet.Traffic) { w.part([]int{2}, others, c) }, simnet.All},
		"without TCP": {func(w *world, c simnet.Traffic) { w.part([]int{2}, others, c) }, simnet.Streams},
		"TCP one way": {func(w *world, c simnet.Traffic) { w.oneWay([]int{2}, others, c) }, simnet.Streams},
		"but for UDP in": {func(w *world, c simnet.Traffic) {
			w.part([]int{2}, others, c)
			w.oneWay(others, []int{2}, c&simnet.Streams)
		}, simnet.All},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(w *world) {
				w.form(5, playsOn)
				time.Sleep(20 * time.Second)
				began := time.Now()
				c.cut(w, c.what)
				rest := []*simNode{w.nodes[0], w.nodes[1], w.nodes[3], w.nodes[4]}

				limit := 4 * time.Second
				if name == "deaf" { // its heartbeats arrive until it closes its links, and its lease is counted from then
					limit += 2 * time.Second
				}

				t.Logf("survivors' table after %v", w.within(limit, "survivors' table", func() bool { return oneTable(rest...) }))
				t.Logf("isolated after %v", w.within(5*time.Second, "single-node table", func() bool { return oneTable(w.nodes[2]) }))
				time.Sleep(15 * time.Second) // the partitions that have failed over rest for 10 s, and are then rebalanced
				settled := time.Now()
				time.Sleep(30 * time.Second)

				for _, n := range w.live() {
					if tables := n.tablesSince(settled); len(tables) > 1 {
						t.Errorf("%s: new tables in a stable network partition = %d, want 0", n.self, len(tables)-1)
					}
				}

				c.cut(w, 0)
				w.heals()
				w.checkMovesForBalance(began)
				w.checkOrder()
			})
		})
	}
}

// heals checks that all links are up within 5 s and that there is one table within 15 s. Some time later every partition must be in place.
func (w *world) heals() {
	w.t.Helper()
	mesh := w.within(5*time.Second, "full mesh", func() bool { return meshed(w.live()...) })
	table := w.within(15*time.Second-mesh, "common table", w.whole)
	placed := w.within(20*time.Second, "complete placement", w.placed)
	w.t.Logf("after the heal: full mesh in %v, common table in %v, placement in %v", mesh, mesh+table, mesh+table+placed)
}

// quorate sets the options of a cluster of five nodes under policy quorum.
func quorate(o *Options) {
	o.Policy = Quorum
	o.Expect = 5
}

func playsOn(o *Options) { o.Policy = Available }

// watch checks continuously that, under quorum, no two nodes may act as the owner of the same partition.
func (w *world) watch() (stop func()) {
	done := make(chan struct{})
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		for {
			w.checkLeases()
			select {
			case <-done:
				return
			case <-time.After(10 * time.Millisecond):
			}
		}
	}()
	return func() { close(done); <-ended }
}

func (w *world) checkLeases() {
	var acting []*simNode
	for _, n := range w.live() {
		if n.Lease().HeldAt(time.Now()) {
			acting = append(acting, n)
		}
	}

	for i, a := range acting {
		for _, b := range acting[:i] {
			ta := a.Table()
			tb := b.Table()
			if ta.Term >= tb.Term && ta.Has(b.self) || tb.Term > ta.Term && tb.Has(a.self) {
				continue // the same table, or a planned move: the new owner waits for the old one
			}
			for p := range uint16(shard.Partitions) {
				oa, _ := ta.OwnerOf(p)
				ob, _ := tb.OwnerOf(p)
				if oa == a.self && ob == b.self {
					w.t.Errorf("seed %d, %v: partition %d is served by %s (term %d of %s) and %s (term %d of %s)", w.seed, time.Since(w.began), p,
						a.self, ta.Term, ta.Cluster, b.self, tb.Term, tb.Cluster)
					return
				}
			}
		}
	}
}

// A network partition separates three nodes from two. Each policy must keep its guarantees, and the tables must converge afterwards.
func TestSimNetworkPartition(t *testing.T) {
	lengths := []time.Duration{time.Second, 4 * time.Second, 45 * time.Second, 15 * time.Second, 2 * time.Minute, time.Hour}
	if simHours() == 0 {
		lengths = lengths[1:3]
	}

	for _, policy := range []string{Available, Quorum} {
		for _, split := range lengths {
			for name, few := range map[string][]int{"with the leader": {0, 3}, "without": {2, 4}} {
				t.Run(strings.Join([]string{policy, split.String(), name}, " "), func(t *testing.T) {
					simulate(t, func(w *world) { w.split(policy, split, few) })
				})
			}
		}
	}
}

func (w *world) split(policy string, length time.Duration, few []int) {
	t := w.t
	w.form(5, func(o *Options) {
		o.Policy = policy
		o.Expect = 5
	})
	if policy == Quorum {
		defer w.watch()()
	}

	time.Sleep(20 * time.Second)
	began := time.Now()
	var many []int
	var minority, majority []*simNode
	for i, n := range w.nodes {
		if i == few[0] || i == few[1] {
			minority = append(minority, n)
		} else {
			many = append(many, i)
			majority = append(majority, n)
		}
	}

	w.part(many, few, simnet.All)
	if length > 10*time.Second {
		t.Logf("majority's table after %v", w.within(5*time.Second, "majority table", func() bool { return oneTable(majority...) }))
		if policy == Available {
			w.within(5*time.Second, "minority table", func() bool { return oneTable(minority...) })
		}
	}

	time.Sleep(length - time.Since(began))
	if length > 10*time.Second && policy == Quorum {
		for _, n := range minority {
			if ok, _ := n.Ready(); ok || n.Lease().HeldAt(time.Now()) {
				t.Errorf("%s is ready or holds a lease in a minority, want neither", n.self)
			}
		}
	}

	w.part(many, few, 0)
	w.heals()
	w.checkOrder()
}

// One link, or all links of a node, flap. No partition may move more than once in 10 s.
func TestSimFlapping(t *testing.T) {
	for name, c := range map[string]struct {
		others []int
		still  bool
	}{"a link": {[]int{3}, true}, "a node": {[]int{0, 1, 3, 4}, false}, "to the first two": {[]int{0, 1}, true}} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(w *world) {
				w.form(5, nil)
				time.Sleep(20 * time.Second)
				began := time.Now()
				chance := rand.New(rand.NewPCG(w.seed, 1))
				for time.Since(began) < min(quietTime(40*time.Second), time.Hour) {
					w.part([]int{2}, c.others, simnet.All)
					time.Sleep(time.Duration(chance.Int64N(int64(6 * time.Second))))
					w.part([]int{2}, c.others, 0)
					time.Sleep(time.Duration(chance.Int64N(int64(6 * time.Second))))
				}

				for _, n := range w.live() {
					tables := n.tablesSince(began)
					moved, _ := moves(tables)
					t.Logf("%s: %d tables, %d moves, %d closed links", n.self, len(tables)-1, moved, len(n.eventsOf(began, EventLinkDown)))
					if c.still && moved > 0 {
						t.Errorf("%s: moves = %d, want 0", n.self, moved)
					}
				}

				w.heals()
				w.checkFlapping(began)
				w.checkOrder()
			})
		})
	}
}

// A machine wakes up with its wall clock a minute ahead of its monotonic clock. It must not act before a peer has confirmed its table.
func TestSimSuspendedMachine(t *testing.T) {
	simulate(t, func(w *world) {
		w.form(3, nil)
		w.part([]int{0}, []int{1, 2}, simnet.All)
		synctest.Wait()
		lease := w.live()[0].Lease()
		lease.skew.Add(-int64(time.Minute))

		for range 10 {
			if lease.HeldAt(time.Now()) {
				w.t.Fatal("HeldAt = true after a suspend, want false until a peer confirms the table")
			}
			time.Sleep(100 * time.Millisecond)
		}

		w.part([]int{0}, []int{1, 2}, 0)
		time.Sleep(10 * time.Second)
		if !lease.HeldAt(time.Now()) {
			w.t.Fatal("HeldAt = false after the heal, want true")
		}
	})
}
