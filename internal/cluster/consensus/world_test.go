package consensus

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"gamed/internal/shard"
	"gamed/internal/store"
)

// world runs state machines with reliable links and disks. test/sim covers races, and includes the entities.
type world struct {
	t        *testing.T
	cfg      Config
	database store.Database
	now      time.Duration
	nodes    []*node // the running nodes
	boots    uint64
	queue    []func()
	isStuck  func(partition uint16) bool // selects the partitions that never catch up; may be nil
}

type node struct {
	*Machine
	log      []byte
	database store.Database
	ended    error

	isInstallerStuck bool
	isDiskStuck      bool
	dropsMessage     func() bool // nil: it gets all messages
}

func newWorld(t *testing.T, cfg Config) *world {
	cfg.Name = "test"
	cfg.HasSeeds = true
	return &world{t: t, cfg: cfg}
}

// start starts a process, and links it with all others.
func (w *world) start(name, zone string, log []byte) *node {
	w.t.Helper()
	w.boots++
	cfg := w.cfg
	cfg.Self = shard.NodeID{Name: name, Boot: w.boots << 32}
	cfg.Zone = zone
	cfg.Log = log
	cfg.Started = int64(w.now)

	m, err := New(cfg)
	if err != nil {
		w.t.Fatal(err)
	}

	n := &node{Machine: m, log: log, database: w.database}
	w.link(n)
	return n
}

// link connects a process with all running ones. If it was killed, it has only been unreachable.
func (w *world) link(n *node) {
	w.nodes = append(w.nodes, n)
	for _, other := range w.nodes[:len(w.nodes)-1] {
		w.step(n, LinkUp{ID: other.cfg.Self})
		w.step(other, LinkUp{ID: n.cfg.Self})
	}
}

// form starts a node in each zone, and waits until they serve.
func (w *world) form(zones ...string) []*node {
	w.t.Helper()
	w.cfg.Expect = len(zones)
	for i, zone := range zones {
		w.start(fmt.Sprint("n", i+1), zone, nil)
	}
	w.within(time.Second+clusterSearchTime*time.Duration(boolToInt(len(zones) == 1)), "the cluster to form", w.serves)
	return slices.Clone(w.nodes)
}

// kill terminates processes at the same moment, as kill -9 does.
func (w *world) kill(nodes ...*node) {
	w.nodes = slices.DeleteFunc(w.nodes, func(n *node) bool { return slices.Contains(nodes, n) })
	for _, other := range w.nodes {
		for _, n := range nodes {
			w.step(other, LinkDown{ID: n.cfg.Self, Closed: true})
			w.step(other, ConnRefused{n.cfg.Self})
		}
	}
}

func (w *world) step(n *node, ev Event) {
	w.queue = append(w.queue, func() {
		if !slices.Contains(w.nodes, n) {
			return
		}
		if _, isMessage := ev.(MessageReceived); isMessage && n.dropsMessage != nil && n.dropsMessage() {
			return
		}
		for _, a := range n.Step(w.now, ev) {
			w.do(n, a)
		}
	})
}

func (w *world) do(n *node, a Action) {
	switch a := a.(type) {
	case Send:
		if i := slices.IndexFunc(w.nodes, func(o *node) bool { return o.cfg.Self == a.To }); i >= 0 {
			w.step(w.nodes[i], MessageReceived{n.cfg.Self, a.Message})
		}
	case SendHeartbeats:
		w.report(n)
	case Save:
		if !n.isDiskStuck {
			n.log = a.Log
			w.step(n, Saved{})
		}
	case QueryClaim:
		w.step(n, a.Execute(w.t.Context(), n.database))
	case Install:
		if !n.isInstallerStuck {
			w.step(n, Installed{})
		}
		filled := Filled{Table: a.Table.Term}
		for p := range uint16(shard.Partitions) {
			if w.isStuck == nil || !w.isStuck(p) {
				filled.Partitions.Add(p)
			}
		}
		w.step(n, filled)
	case Stop:
		n.ended = a.Err
		w.kill(n)
	}
}

// report delivers a node's report to all other nodes, like a reply to their heartbeats.
func (w *world) report(n *node) {
	r := n.Report()
	for _, other := range w.nodes {
		if other != n {
			w.step(other, ReportReceived{From: n.cfg.Self, Report: r, HeartbeatSentAt: w.now})
		}
	}
}

// run advances time until done returns true or limit has passed.
func (w *world) run(limit time.Duration, done func() bool) bool {
	for end := w.now + limit; w.now < end; {
		w.now += fastTickInterval
		for _, n := range w.nodes {
			w.step(n, Tick{})
			if w.now%(2*raftTickInterval) == 0 {
				w.report(n)
			}
		}
		for ; len(w.queue) > 0; w.queue = w.queue[1:] {
			w.queue[0]()
		}
		if done() {
			return true
		}
	}
	return false
}

func (w *world) within(limit time.Duration, what string, done func() bool) {
	w.t.Helper()
	if w.run(limit, done) {
		return
	}
	for _, n := range w.nodes {
		w.t.Logf("%s: %+v, %+v", n.cfg.Self, n.table.Members, n.Status())
	}
	w.t.Fatalf("waited %v for %s", limit, what)
}

func (w *world) never(limit time.Duration, what string, happens func() bool) {
	w.t.Helper()
	if w.run(limit, happens) {
		w.t.Fatal(what)
	}
}

// serves reports whether all nodes serve by one table, which lists exactly them and has an owner for every partition.
func (w *world) serves() bool {
	t := w.nodes[0].table
	waits := func(n *node) bool { return n.table.Hash() != t.Hash() || n.whyNotServing() != "" }
	return len(t.Nodes) == len(w.nodes) && !slices.Contains(t.Owner[:], shard.None) && !slices.ContainsFunc(w.nodes, waits)
}

func (w *world) isSettled() bool { return w.serves() && w.nodes[0].table.Settled }

func (n *node) serves() bool { return n.whyNotServing() == "" }
