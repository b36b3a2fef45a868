//go:build integration

package cluster

import (
	"math/rand/v2"
	"net"
	"strings"
	"testing"
	"time"

	"gamed/internal/cluster/consensus"
	"gamed/internal/cluster/mesh"
	"gamed/internal/envelope"
	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
)

// A flood of malformed gossip packets causes a few log lines and has no other effect.
func TestGossipGarbage(t *testing.T) {
	n := start(t, "gamed-1", nil)
	testkit.Await(t, "the tables converge", func() bool { return agreed(n) })
	conn, err := net.Dial("udp", n.GossipAddr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = conn.Close() }()

	r := rand.New(rand.NewPCG(tier.Seed(t), 2))
	before := strings.Count(n.logs.String(), "\n")
	term := n.Table().Term

	for i := range 5000 {
		b := make([]byte, 1+r.IntN(200))
		for j := range b {
			b[j] = byte(r.IntN(256))
		}
		if i%2 == 0 {
			b[0] = byte(i % 16) // a message type
		}
		if _, err := conn.Write(b); err != nil {
			t.Fatal(err)
		}
		if i%50 == 0 {
			time.Sleep(time.Millisecond) // a faster sender would overflow the kernel's buffer
		}
	}

	testkit.Await(t, "a malformed packet is logged", func() bool { return strings.Contains(n.logs.String(), "msg=gossip ") })
	if lines := strings.Count(n.logs.String(), "\n") - before; lines > 40 {
		t.Errorf("log lines for 5,000 malformed packets = %d, want at most 40", lines)
	}

	testkit.Await(t, "the node is ready", func() bool { return agreed(n) })
	if n.Table().Term != term {
		t.Error("malformed packets changed the table")
	}
}

// A member of the cluster sends invalid messages. They are rejected, counted, logged once, and change nothing.
func TestForgedFrames_AreIgnored(t *testing.T) {
	nodes := startN(t, 2, nil)
	testkit.Await(t, "settled table", func() bool { return agreed(nodes...) && placedOn(nodes[0].Table(), 2) && nodes[0].Table().Settled })
	victim, from := nodes[0].Cluster, mesh.NodeID(nodes[1].Self())
	was := victim.Table()

	frames := [][]byte{nil, []byte("\xc1garbage"), envelope.Marshal(&consensus.Message{Forget: "no name"}),
		envelope.Marshal(&consensus.Message{Forget: "gamed-2"}), envelope.Marshal(&consensus.Message{Recover: true}),
		envelope.Marshal(&consensus.Message{Cluster: was.Cluster, Raft: []byte("garbage")}),
		envelope.Marshal(&consensus.Message{Cluster: 7, Parent: was.Cluster, Raft: []byte("garbage")})}
	for range 200 {
		for _, b := range frames {
			victim.handleEnvelope(from, mesh.Control, &envelope.Envelope{Kind: envelope.Consensus, Payload: b})
		}
		victim.handlePeerState(from, []byte{1, 2, 3})
	}

	testkit.Await(t, "the rejection is logged", func() bool { return strings.Contains(nodes[0].logs.String(), "malformed Raft message") })
	begin := time.Now()
	testkit.Await(t, "one second has passed", func() bool { return time.Since(begin) > time.Second })
	testkit.Await(t, "both nodes are ready", func() bool { return agreed(nodes...) })

	if victim.Table().Hash() != was.Hash() {
		t.Errorf("forged frames changed the table; nodes = %+v", victim.Table().Nodes)
	}

	for _, what := range []string{"about the table could not be read", "a state could not be read", "malformed Raft message"} {
		if n := strings.Count(nodes[0].logs.String(), what); n != 1 {
			t.Errorf("%q was logged %d times, want 1", what, n)
		}
	}
}
