package cluster

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"gamed/internal/cluster/consensus"
	"gamed/internal/envelope"
	"gamed/internal/shard"
	"gamed/internal/testkit/simnet"
	"gamed/internal/testkit/tier"
)

// watched returns how long a test observes a cluster that must stay stable: long in the full tier and in soak runs, otherwise short.
func watched(short, long time.Duration) time.Duration {
	if tier.IsFull() || simHours() > 0 {
		return long
	}
	return short
}

// simHours returns how long the quiet simulations last, in hours of simulated time: one for each minute of GAMED_MINUTES, which is about
// what they cost. 0 means as long as a normal go test can afford.
func simHours() float64 { return tier.SoakTime().Minutes() }

// world is a cluster over a simulated network in a bubble. memberlist, the mesh and the loop are real. A seed does not repeat a run
// exactly, because memberlist and the scheduler make random choices of their own. So tests check bounds, not exact values.
type world struct {
	t     *testing.T
	net   *simnet.Network
	seed  uint64
	all   []*simNode
	began time.Time
	boots uint64
	story []string // the steps so far; printed when the test fails

	mu    sync.Mutex // guards what follows; only the test's goroutine changes it
	nodes []*simNode // the nodes that run, by number
}

// simNode is one process of a node.
type simNode struct {
	*Cluster
	host *simHost
	end  context.CancelFunc
	done chan struct{}
	err  error // valid once done

	mu     sync.Mutex // guards what follows
	tables []simTable
	events []Event
	got    map[string][]uint64 // received numbers, by the sender's name
	logs   []string            // the last lines of the log
}

type simTable struct {
	at time.Time
	*shard.Table
}

const logsKept = 400

// simulate runs a test in its own bubble, with a network that has a random seed.
func simulate(t *testing.T, test func(*world)) {
	t.Helper()
	defer debug.SetGCPercent(debug.SetGCPercent(400))

	if simHours() == 0 && !tier.IsFull() { // waking a second thread for each packet costs a third of the time
		defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	}

	tier.InFakeTime(t, func(t *testing.T) {
		time.Sleep(time.Until(time.Date(2026, time.July, 1, 0, 0, 0, 0, time.UTC))) // bubbles begin in the year 2000
		w := &world{t: t, net: simnet.New(tier.FirstSeed()), seed: tier.FirstSeed(), began: time.Now()}
		w.net.SetWeather(simnet.Weather{Delay: time.Millisecond, Jitter: time.Millisecond})
		defer w.close()
		test(w)
	})
}

// close stops all nodes, and waits until memberlist's timers have expired.
func (w *world) close() {
	for _, n := range w.all {
		n.end()
	}
	for _, n := range w.all {
		<-n.done
	}

	time.Sleep(5 * time.Minute)
	if !w.t.Failed() {
		return
	}

	w.t.Logf("%s (the scheduler's random choices are not replayed)", tier.Replay(w.t, w.seed))
	for _, s := range w.story {
		w.t.Log(s)
	}

	for _, n := range w.all {
		n.mu.Lock()
		for _, table := range n.tables[max(0, len(n.tables)-20):] {
			w.t.Logf("%s %v: term %d, nodes %v, missing %v", n.self, table.at.Sub(w.began), table.Term, table.Nodes, table.Missing)
		}
		if testing.Verbose() {
			w.t.Logf("---- %s\n%s", n.self, strings.Join(n.logs, ""))
		}
		n.mu.Unlock()
	}
}

func hostOf(i int) netip.Addr { return netip.AddrFrom4([4]byte{10, 0, 0, byte(i + 1)}) }

func gossipOf(i int) string { return netip.AddrPortFrom(hostOf(i), 7302).String() }

// start runs a new process of node number i on its host. The node looks for the nodes 1 to count.
func (w *world) start(i, count int, change func(*Options)) *simNode {
	w.t.Helper()
	return w.startOn(hostOf(i), i, count, change)
}

func (w *world) startOn(host netip.Addr, i, count int, change func(*Options)) *simNode {
	w.t.Helper()
	n := &simNode{host: &simHost{w.net, host}, done: make(chan struct{}), got: map[string][]uint64{}}
	w.net.Boot(host)
	w.boots++

	o := Options{Name: fmt.Sprintf("gamed-%d", i+1), Cluster: "sim", Boot: w.boots * 0x9e3779b97f4a7c15, Version: "v1", network: n.host,
		MeshAddr: netip.AddrPortFrom(host, 7301).String(), GossipAddr: netip.AddrPortFrom(host, 7302).String(),
		PlayersAddr: netip.AddrPortFrom(host, 7300).String(), Registerer: prometheus.NewRegistry(),
		Log: slog.New(slog.NewTextHandler(n, nil)), Receive: n.receive, OnTable: n.table, OnEvent: n.event}
	for j := range count {
		o.Join = append(o.Join, gossipOf(j))
	}
	if change != nil {
		change(&o)
	}

	var err error
	if n.Cluster, err = New(o); err != nil {
		w.t.Fatal(err)
	}

	ctx, cancel := context.WithCancel(context.Background())
	n.end = cancel
	w.all = append(w.all, n)
	w.set(i, n)
	go func() {
		defer close(n.done)
		n.err = n.Run(ctx)
	}()
	return n
}

func (w *world) set(i int, n *simNode) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for len(w.nodes) <= i {
		w.nodes = append(w.nodes, nil)
	}
	w.nodes[i] = n
}

// form starts count nodes at once. It waits for one table that contains all of them, with every partition in place.
func (w *world) form(count int, change func(*Options)) {
	w.t.Helper()
	for i := range count {
		w.start(i, count, change)
	}
	w.within(5*time.Second, "table with all nodes", w.whole)
	w.within(10*time.Second, "complete placement", w.placed)
}

func (n *simNode) receive(from shard.NodeID, e *envelope.Envelope) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.got[from.Name] = append(n.got[from.Name], e.Ref)
}

func (n *simNode) table(t *shard.Table) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.tables = append(n.tables, simTable{time.Now(), t})
	time.AfterFunc(fillTime, func() { n.Submit(consensus.Filled{Table: t.Term, Partitions: ownedBy(t, n.self)}) })
}

// fillTime is how long a new copy takes to catch up. These tests send no real state to it.
const fillTime = 200 * time.Millisecond

func ownedBy(t *shard.Table, id shard.NodeID) (partitions shard.PartitionSet) {
	for p := range uint16(shard.Partitions) {
		if o, ok := t.OwnerOf(p); ok && o == id {
			partitions.Add(p)
		}
	}
	return partitions
}

func (n *simNode) event(e Event) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.events = append(n.events, e)
}

// Write records a log line.
func (n *simNode) Write(b []byte) (int, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if len(n.logs) == logsKept {
		n.logs = append(n.logs[:0], n.logs[logsKept/2:]...)
	}
	n.logs = append(n.logs, string(b))
	return len(b), nil
}

func (n *simNode) over() bool {
	select {
	case <-n.done:
		return true
	default:
		return false
	}
}

// eventsOf returns the node's events of some kinds since a time.
func (n *simNode) eventsOf(since time.Time, kinds ...string) (out []Event) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, e := range n.events {
		if !e.Time.Before(since) && slices.Contains(kinds, e.Kind) {
			out = append(out, e)
		}
	}
	return out
}

// tablesSince returns the tables that the node has installed since a time, and the one before them.
func (n *simNode) tablesSince(since time.Time) []simTable {
	n.mu.Lock()
	defer n.mu.Unlock()
	first := 0
	for i, t := range n.tables {
		if t.at.Before(since) {
			first = i
		}
	}
	return slices.Clone(n.tables[first:])
}

// within waits for a condition, and fails when that takes longer than limit.
func (w *world) within(limit time.Duration, what string, ok func() bool) time.Duration {
	w.t.Helper()
	began := time.Now()
	for !ok() {
		if time.Since(began) > limit {
			w.t.Fatalf("seed %d, %v: no %s within %v: %s", w.seed, time.Since(w.began), what, limit, w.state())
		}
		time.Sleep(20 * time.Millisecond)
	}
	return time.Since(began)
}

// state describes the cluster for failure messages.
func (w *world) state() string {
	var b strings.Builder
	for _, n := range w.live() {
		t := n.Table()
		_, why := n.Ready()
		up := 0
		for _, p := range n.mesh.Peers() {
			if p.Up {
				up++
			}
		}
		fmt.Fprintf(&b, "\n  %s: term %d of %s, %d nodes, %d missing, %d links, waiting for %q", n.self, t.Term, t.Cluster, len(t.Nodes),
			len(t.Missing), up, why)
	}
	return b.String()
}

// live returns the nodes that run.
func (w *world) live() (out []*simNode) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, n := range w.nodes {
		if n != nil && !n.over() {
			out = append(out, n)
		}
	}
	return out
}

// whole reports whether all running nodes are ready, are linked to each other, and have one table that contains exactly them.
func (w *world) whole() bool { return oneTable(w.live()...) && meshed(w.live()...) }

func oneTable(nodes ...*simNode) bool {
	first := nodes[0].Table()
	for _, n := range nodes {
		if ok, _ := n.Ready(); !ok || n.Table().Term != first.Term || n.Table().Cluster != first.Cluster || !first.Has(n.self) {
			return false
		}
	}
	return len(first.Nodes) == len(nodes)
}

func meshed(nodes ...*simNode) bool {
	for _, n := range nodes {
		up := map[shard.NodeID]bool{n.self: true}
		for _, p := range n.mesh.Peers() {
			up[p.ID] = up[p.ID] || p.Up
		}
		for _, o := range nodes {
			if !up[o.self] {
				return false
			}
		}
	}
	return true
}

// placed reports whether all nodes have the same table, each partition has an owner and a copy, and each node has a share.
func (w *world) placed() bool {
	if !w.whole() {
		return false
	}

	nodes := w.live()
	t := nodes[0].Table()
	owned := map[shard.NodeID]int{}
	for p := range uint16(shard.Partitions) {
		o, ok := t.OwnerOf(p)
		_, has := firstCopy(t, p)
		if !ok || !has && len(nodes) > 1 {
			return false
		}
		owned[o]++
	}

	for _, n := range nodes {
		if owned[n.self]*len(nodes) < shard.Partitions/2 {
			return false
		}
	}
	return true
}

// part cuts the network between two groups of nodes, given by their numbers. If what is 0, it heals the cut.
func (w *world) part(a, b []int, what simnet.Traffic) {
	for _, i := range a {
		for _, j := range b {
			w.net.Cut(hostOf(i), hostOf(j), what)
			w.net.Cut(hostOf(j), hostOf(i), what)
		}
	}
}

// kill terminates a node as kill -9 does.
func (w *world) kill(i int) {
	n := w.nodes[i]
	w.set(i, nil)
	n.Kill()
	<-n.done
}

// fell cuts the power of a node.
func (w *world) fell(i int) {
	w.net.Crash(w.nodes[i].host.addr)
	w.kill(i)
}

// moves counts how often partitions changed their owner between tables.
func moves(tables []simTable) (total int, times map[uint16][]time.Time) {
	times = map[uint16][]time.Time{}
	for i := 1; i < len(tables); i++ {
		for p := range uint16(shard.Partitions) {
			was, _ := tables[i-1].OwnerOf(p)
			is, _ := tables[i].OwnerOf(p)
			if was != is {
				total++
				times[p] = append(times[p], tables[i].at)
			}
		}
	}
	return total, times
}

// checkOrder checks that there was one history: within a cluster, terms only grew, and each had one table.
func (w *world) checkOrder() {
	w.t.Helper()
	seen := map[uint64]*shard.Table{}
	for _, n := range w.all {
		tables := n.tablesSince(w.began)
		for i, t := range tables {
			if i > 0 && t.Cluster == tables[i-1].Cluster && t.Term < tables[i-1].Term {
				w.t.Errorf("seed %d: %s: term %d after term %d, want no decrease", w.seed, n.self, t.Term, tables[i-1].Term)
			}
			if t.IsCutOff {
				continue
			}
			first := cmp.Or(seen[t.Hash()], t.Table)
			seen[t.Hash()] = first
			if first.Owner != t.Owner || !slices.Equal(first.Members, t.Members) {
				w.t.Errorf("seed %d: %s has a conflicting table for term %d", w.seed, n.self, t.Term)
			}
		}
	}
}
