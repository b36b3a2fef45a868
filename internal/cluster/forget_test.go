//go:build integration

package cluster

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"gamed/internal/cluster/consensus"
	"gamed/internal/shard"
	"gamed/internal/testkit"
)

func (n *node) happened(kind string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, e := range n.events {
		if e.Kind == kind {
			return true
		}
	}
	return false
}

func unowned(t *shard.Table) (n int) {
	for p := range uint16(shard.Partitions) {
		if _, ok := t.OwnerOf(p); !ok {
			n++
		}
	}
	return n
}

// cutOff drops everything between one node and all others.
func cutOff(alone *node, others []*node, on bool) {
	for _, n := range others {
		alone.Cut(n.Self().Name, on)
		n.Cut(alone.Self().Name, on)
	}
}

// A majority can remove a dead node. Without a majority, only a recovery lets the last node continue.
func TestForgetAndRecover(t *testing.T) {
	t.Parallel()
	nodes := startN(t, 4, nil)
	first, ctx := nodes[0], context.Background()
	testkit.Await(t, "the tables converge", func() bool { return agreed(nodes...) && placedOn(first.Table(), 4) && first.Table().Settled })

	for name, want := range map[string]error{"gamed-2": ErrLive, "gamed-9": ErrUnknown} {
		if err := first.Forget(ctx, name); !errors.Is(err, want) {
			t.Errorf("Forget(%s) = %v, want %v", name, err, want)
		}
	}

	nodes[3].Kill()
	testkit.Await(t, "the 3 survivors have the same table", func() bool { return agreed(nodes[:3]...) })
	if err := nodes[1].Forget(ctx, "gamed-4"); err != nil {
		t.Error(err)
	}

	testkit.Await(t, "all copies are restored", func() bool { return !first.Table().IsDegraded() && first.Table().Settled })
	if err := first.Recover(); !errors.Is(err, ErrMajority) {
		t.Errorf("Recover with a majority = %v, want ErrMajority", err)
	}

	cutOff(first, nodes[1:3], true)
	testkit.Await(t, "the isolated node reports a minority", func() bool { return first.Status().IsMinority })
	if plan, err := first.Recovery(); err != nil || len(plan.GivenUp) != 2 || plan.Orphans < 200 {
		t.Errorf("Recovery = %+v, %v; want 2 removed nodes and at least 200 orphaned partitions", plan, err)
	}
	if err := first.Recover(); err != nil {
		t.Fatal(err)
	}

	testkit.Await(t, "all partitions have owners", func() bool { return agreed(first) && unowned(first.Table()) == 0 })
	if !first.happened(string(consensus.Lost)) || !strings.Contains(first.logs.String(), "level=ERROR") {
		t.Error("data loss was not reported, want a Lost event and an error in the log")
	}
}

func TestLease_NotHeldAfterExit(t *testing.T) {
	n := start(t, "gamed-1", nil)
	testkit.Await(t, "the lease is held", func() bool { return n.Lease().HeldAt(time.Now()) })
	n.stop()
	testkit.Await(t, "the node exits", n.over)
	if n.Lease().HeldAt(time.Now()) {
		t.Error("HeldAt = true after the node exited, want false")
	}
}
