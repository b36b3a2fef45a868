//go:build integration

package node

import (
	"slices"
	"testing"
	"time"

	"gamed/internal/config"
	"gamed/internal/part"
	"gamed/internal/testkit"
	"gamed/internal/wire"
	"gamed/protocol"
)

// cut cuts all links between two sides, or restores them.
func cut(on bool, one, other []*running) {
	for _, a := range one {
		for _, b := range other {
			a.Cluster().Cut(b.name, on)
			b.Cluster().Cut(a.name, on)
		}
	}
}

func playsOn(c *config.Config) { c.Policy = "available" }

// filled waits until all nodes know that all copies are complete.
func filled(t *testing.T, nodes []*running) {
	t.Helper()
	testkit.Await(t, "all copies to catch up", func() bool {
		for _, n := range nodes {
			if !n.router.Table().Settled {
				return false
			}
		}
		return agreed(nodes, len(nodes))
	})
}

// apart waits until each side has a table of its own.
func apart(t *testing.T, sides ...[]*running) {
	t.Helper()
	defer dumpIfFailed(t, slices.Concat(sides...))
	for _, side := range sides {
		testkit.Await(t, "each side to agree on its own table", func() bool { return agreed(side, len(side)) })
	}
}

func dumpIfFailed(t *testing.T, nodes []*running) {
	if t.Failed() {
		for _, n := range nodes {
			t.Log(n.dump())
		}
	}
}

// whole waits until all nodes have the same table, none is degraded, and nothing moves any more.
func whole(t *testing.T, nodes []*running) {
	t.Helper()
	defer dumpIfFailed(t, nodes)
	testkit.Await(t, "all nodes to agree on a table that is not degraded", func() bool {
		if !agreed(nodes, len(nodes)) || nodes[0].router.Table().IsDegraded() {
			return false
		}
		for _, n := range nodes {
			if n.core.IsDegraded() {
				return false
			}
		}
		return true
	})
}

// deposits is a player who deposits money at one node.
type deposits struct {
	r    *raw
	t    *testing.T
	ref  uint64
	done int64
}

func depositor(t *testing.T, name string, n *running) *deposits {
	t.Helper()
	return &deposits{r: rawDial(t, n, wire.Hello{Name: name}), t: t}
}

// more makes n acknowledged deposits of 1.
func (d *deposits) more(n int) {
	d.t.Helper()
	for range n {
		d.do("deposit", part.NewMap().Int("amount", 1))
		d.done++
	}
}

// do calls the bank, and retries until the reply is ok.
func (d *deposits) do(event string, payload *part.Map) {
	d.t.Helper()
	d.ref++
	for until := time.Now().Add(30 * time.Second); ; <-time.After(20 * time.Millisecond) {
		r, _ := d.r.call(d.ref, "bank:", event, payload.Payload())
		if r.Status == protocol.CodeOK {
			return
		}
		if time.Now().After(until) || r.Status.Class() != protocol.ClassRetry {
			d.t.Fatalf("reply to %s (ref %d) = %s %s, want ok", event, d.ref, r.Status, r.Payload)
		}
	}
}

func balance(t *testing.T, name string, n *running) int64 {
	t.Helper()
	r, _ := rawDial(t, n, wire.Hello{Name: name}).call(1, "bank:", "balance", nil)
	if r.Status != protocol.CodeOK {
		t.Fatalf("reply to balance = %s %s, want ok", r.Status, r.Payload)
	}
	f := part.Payload(r.Payload).Fields()
	return f.Int("balance")
}
