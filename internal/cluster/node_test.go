package cluster

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"gamed/internal/cluster/consensus"
	"gamed/internal/envelope"
	"gamed/internal/shard"
	"gamed/internal/testkit"
)

func TestMain(m *testing.M) { testkit.Main(m, 8) } // the parallel tests mostly wait

// node is a running Cluster.
type node struct {
	*Cluster
	t      *testing.T
	stop   context.CancelFunc
	done   chan struct{}
	err    error // the result of Run, valid once done is closed
	began  time.Time
	logs   *buffer
	mu     sync.Mutex // guards what follows
	tables []*shard.Table
	events []Event
	got    []string
}

type buffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (b *buffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.b.Write(p)
}

func (b *buffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.b.String()
}

// start creates and runs a node on free loopback ports.
func start(t *testing.T, name string, change func(*Options)) *node {
	t.Helper()
	n := &node{t: t, done: make(chan struct{}), logs: &buffer{}, began: time.Now()}
	o := Options{Name: name, Cluster: "test", MeshAddr: "127.0.0.1:0", GossipAddr: "127.0.0.1:0",
		PlayersAddr: "127.0.0.1:1" + name[len(name)-1:],
		Version:     "v1", Registerer: prometheus.NewRegistry(),
		Log: slog.New(slog.NewTextHandler(n.logs, &slog.HandlerOptions{Level: slog.LevelDebug})),
		Receive: func(from shard.NodeID, e *envelope.Envelope) {
			n.mu.Lock()
			n.got = append(n.got, from.Name+" "+string(e.Payload))
			n.mu.Unlock()
		},
		OnTable: func(t *shard.Table) {
			n.mu.Lock()
			n.tables = append(n.tables, t)
			n.mu.Unlock()
			n.Submit(consensus.Filled{Table: t.Term, Partitions: ownedBy(t, n.Self())})
		},
		OnEvent: func(e Event) {
			n.mu.Lock()
			n.events = append(n.events, e)
			n.mu.Unlock()
		}}

	if change != nil {
		change(&o)
	}

	var err error
	if n.Cluster, err = New(o); err != nil {
		t.Fatal(err)
	}

	ctx, cancel := context.WithCancel(context.Background())
	n.stop = cancel
	go func() {
		defer close(n.done)
		n.err = n.Run(ctx)
	}()

	t.Cleanup(func() {
		cancel()
		testkit.Await(t, "the node exits", n.over)
		if t.Failed() && testing.Verbose() {
			t.Logf("---- %s\n%s", name, n.logs)
		}
	})
	return n
}

// lost reports whether the node is in no cluster and has logged that.
func (n *node) lost() bool {
	return n.Table().Term == 0 && strings.Contains(n.logs.String(), "not in a cluster yet")
}

func joining(first *node) func(*Options) {
	return func(o *Options) { o.Join = []string{first.GossipAddr().String()} }
}

func (n *node) over() bool {
	select {
	case <-n.done:
		return true
	default:
		return false
	}
}

// agreed reports whether all nodes are ready and have one table that contains exactly them.
func agreed(nodes ...*node) bool {
	first := nodes[0].Table()
	for _, n := range nodes {
		if ok, _ := n.Ready(); !ok || n.Table().Hash() != first.Hash() {
			return false
		}
	}
	return len(first.Nodes) == len(nodes)
}

// checkPlaced checks that every partition has an owner and a copy among the nodes, and that no node owns much more than its share.
func checkPlaced(t *testing.T, nodes ...*node) {
	t.Helper()
	testkit.Await(t, "the table is settled", func() bool { return nodes[0].Table().Settled })
	table := nodes[0].Table()
	owned := map[string]int{}
	for p := range uint16(shard.Partitions) {
		o, ok := table.OwnerOf(p)
		b, has := firstCopy(table, p)
		if !ok || !has || o == b {
			t.Fatalf("partition %d: owner = %v, copy = %v; want two different nodes", p, o, b)
		}
		owned[o.Name]++
	}

	for _, n := range nodes {
		if share := float64(owned[n.Self().Name]) * float64(len(nodes)) / shard.Partitions; share < 0.5 || share > 1.3 {
			t.Errorf("%s owns %.2f times its fair share, want 0.5 to 1.3", n.Self().Name, share)
		}
	}
}

func startN(t *testing.T, count int, change func(int, *Options)) []*node {
	t.Helper()
	var nodes []*node
	for i := range count {
		nodes = append(nodes, start(t, fmt.Sprintf("gamed-%d", i+1), func(o *Options) {
			if i > 0 {
				joining(nodes[0])(o)
			}
			if change != nil {
				change(i, o)
			}
		}))
	}
	return nodes
}

func firstCopy(t *shard.Table, partitionID uint16) (id shard.NodeID, ok bool) {
	if copies := t.CopiesOf(partitionID); len(copies) > 0 {
		return copies[0], true
	}
	return id, false
}
