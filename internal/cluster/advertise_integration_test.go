//go:build integration

package cluster

import (
	"testing"

	"gamed/internal/envelope"
	"gamed/internal/shard"
)

// Behind a NAT, other nodes must dial the published ports.
func TestAdvertise_UsesPublishedPorts(t *testing.T) {
	c, err := New(Options{Name: "a", Cluster: "test", MeshAddr: "127.0.0.1:0", GossipAddr: "127.0.0.1:0", AdvertiseHost: "127.0.0.9",
		PublicMeshPort: 17301, PublicGossipPort: 17302, Receive: func(shard.NodeID, *envelope.Envelope) {}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Kill()

	gossip, err := c.gossip.advertiseAddr()
	if err != nil || gossip.String() != "127.0.0.9:17302" || c.meta.Mesh != "127.0.0.9:17301" {
		t.Errorf("advertised gossip = %v, mesh = %s, err = %v; want the published ports 17302 and 17301", gossip, c.meta.Mesh, err)
	}
}
