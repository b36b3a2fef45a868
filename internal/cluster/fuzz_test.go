package cluster

import (
	"bytes"
	"testing"

	"github.com/hashicorp/memberlist"

	"gamed/internal/shard"
	"gamed/internal/testkit/tier"
	"gamed/protocol"
)

// FuzzMeta: a process with the gossip key can publish any bytes as a node's metadata. Nothing may panic, and metadata that can be decoded
// must be encoded to the same bytes.
func FuzzMeta(base *testing.F) {
	f := tier.NewFuzzer(base)
	good := nodeMeta{Node: shard.NodeID{Name: "gamed-1", Boot: 7}, Mesh: "10.0.0.1:7301", Players: "10.0.0.1:7300", Admin: "10.0.0.1:7303",
		Version: "v1",
		WireMin: 1, WireMax: 2, Config: 9, HasServed: true, Draining: true, Started: 5}
	f.Add(good.encode())
	f.Add([]byte{0xdd, 0xff, 0xff, 0xff, 0xff})
	f.Add(bytes.Repeat([]byte{0x91}, 500))

	f.Fuzz(func(t *testing.T, b []byte) {
		m, err := parseMeta(b)
		if err != nil {
			return
		}
		if !protocol.ValidPlayer(m.Node.Name) || m.Node.Boot == 0 || len(b) > maxMetaSize {
			t.Fatalf("parseMeta accepted invalid metadata: %+v", m)
		}
		again, err := parseMeta(m.encode())
		if err != nil || again != m {
			t.Fatalf("round trip of %+v = %+v, %v; want it unchanged", m, again, err)
		}
	})
}

// FuzzInspect checks any bytes as a packet or a stream of gossip. Nothing may panic, and a stream that passes must be handed on unchanged.
func FuzzInspect(base *testing.F) {
	f := tier.NewFuzzer(base)
	ring, err := memberlist.NewKeyring([][]byte{simGossipKey}, simGossipKey)
	if err != nil {
		f.Fatal(err)
	}

	f.Add([]byte{gossipCompound, 1, 0, 2, gossipAlive, 0x80})
	f.Add([]byte{gossipState, 0x81, 0xa5, 'N', 'o', 'd', 'e', 's', 0xce, 0, 0x10, 0, 0})
	f.Add([]byte{gossipLabel, 1, 'x', gossipEncrypted, 0, 0, 0, 2, 1, 2})

	f.Fuzz(func(t *testing.T, b []byte) {
		isExpectedStream(b)
		for _, look := range []gossipFilter{{nil, "x"}, {ring, "x"}} {
			look.allowsPacket(b)
			for _, labelled := range []bool{true, false} {
				if got, err := look.readAndValidateStream(bytes.NewReader(b), labelled); err == nil && !bytes.HasPrefix(b, got) {
					t.Fatalf("readAndValidateStream(%x) = %x, want a prefix of the input", b, got)
				}
			}
		}
	})
}
