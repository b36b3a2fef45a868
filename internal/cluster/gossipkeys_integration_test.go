//go:build integration

package cluster

import (
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"gamed/internal/testkit"
)

func TestGossipKeys_NoFirstKeyAtRuntime(t *testing.T) {
	a := start(t, "gamed-1", nil)
	if err := a.SetGossipKeys([][]byte{key(1)}); err == nil {
		t.Error("SetGossipKeys = nil on a node that started without a key, want an error")
	}
}

// TestKeyRotation changes the gossip key step by step. No node may be lost. A node that has only the old key can no longer join afterwards,
// and it is counted.
func TestKeyRotation(t *testing.T) {
	t.Parallel()
	old := key(1)
	fresh := key(2)
	reg := prometheus.NewRegistry()
	a := start(t, "gamed-1", func(o *Options) {
		o.GossipKeys = [][]byte{old}
		o.Registerer = reg
	})
	b := start(t, "gamed-2", func(o *Options) { joining(a)(o); o.GossipKeys = [][]byte{old} })
	testkit.Await(t, "the tables converge", func() bool { return agreed(a, b) })

	for _, keys := range [][][]byte{{old, fresh}, {fresh, old}, {fresh}} {
		for _, n := range []*node{a, b} {
			if err := n.SetGossipKeys(keys); err != nil {
				t.Fatal(err)
			}
		}
	}

	c := start(t, "gamed-3", func(o *Options) { joining(a)(o); o.GossipKeys = [][]byte{fresh} })
	testkit.Await(t, "the node with the new key has joined", func() bool { return agreed(a, b, c) })
	late := start(t, "gamed-4", func(o *Options) { joining(a)(o); o.GossipKeys = [][]byte{old} })
	keyless := start(t, "gamed-6", joining(a))
	testkit.Await(t, "the node without a key logs that it has not joined", keyless.lost)
	testkit.Await(t, "the node with the old key logs that it has not joined", late.lost)
	testkit.Await(t, "the wrong key is counted", func() bool { return refused(t, reg, "key") > 0 })

	other := start(t, "gamed-5", func(o *Options) {
		joining(a)(o)
		o.GossipKeys = [][]byte{fresh}
		o.Cluster = "other"
	})

	testkit.Await(t, "the node of another cluster logs that it has not joined", other.lost)
	testkit.Await(t, "the wrong cluster is counted", func() bool { return refused(t, reg, "cluster") > 0 })
	testkit.Await(t, "the table has only the 3 accepted nodes", func() bool { return agreed(a, b, c) })
}
