package cluster

import (
	"errors"

	"github.com/hashicorp/memberlist"

	"gamed/internal/cluster/consensus"
	"gamed/internal/shard"
	"gamed/internal/store"
)

// Two clusters that were deployed from one configuration file have the same name, node names and keys. They meet when a node of one gets an
// address that the other one remembers. If gossip took them for one, they would mistake each other's nodes for their own from then on.
//
// So gossip checks the cluster's id (rule 7). A node of another cluster, a stranger, does not get into memberlist's list, and is never
// dialled. The consensus machine only learns that it was seen, and decides whether this node is the one that is in the wrong place.

// clusterMeta is what a node publishes in gossip about its cluster. It is zero while the node is in no cluster, or would leave its own to
// join another one.
type clusterMeta struct {
	ID          shard.ClusterID `msgpack:"i"`
	Parent      shard.ClusterID `msgpack:"p"`
	Stage       shard.Stage     `msgpack:"s"`
	Members     int             `msgpack:"n"`
	HasMajority bool            `msgpack:"m"`
}

func clusterMetaOf(r *consensus.Report, kind store.Kind) clusterMeta {
	givesWay := r.Stage == shard.Forming || r.Stage == shard.Alone && kind == store.InMemory
	if r.Cluster == 0 || givesWay {
		return clusterMeta{}
	}
	return clusterMeta{ID: r.Cluster, Parent: r.Parent, Stage: r.Stage, Members: r.Members, HasMajority: r.HasMajority}
}

// isStrangerTo reports whether two nodes are in unrelated clusters. A recovered cluster is no stranger to the one that it came from.
func (c clusterMeta) isStrangerTo(other clusterMeta) bool {
	areFormed := c.ID != 0 && other.ID != 0
	areRelated := c.ID == other.ID || c.ID == other.Parent || c.Parent == other.ID
	return areFormed && !areRelated
}

var errStranger = errors.New("it belongs to another cluster with the same name")

// refuseIfStranger returns errStranger for a node of another cluster, and queues a report of it for the event loop.
func (g *gossip) refuseIfStranger(n *memberlist.Node) error {
	m, err := parseMeta(n.Meta)
	if err != nil || n.Name == g.conf.Name || !m.Cluster.isStrangerTo(*g.cluster.Load()) {
		return nil // enqueueNodeEvent counts malformed metadata
	}

	g.inbox.updateAndWake(func(in *inboxBatch) { putBounded(in, &in.strangers, m.Node, m) })
	return errStranger
}

// NotifyMerge implements memberlist.MergeDelegate. It rejects a peer that knows nodes of another cluster, and none of this cluster. If the
// seedJoiner has made the contact, it gets the error.
func (g *gossip) NotifyMerge(nodes []*memberlist.Node) (refusal error) {
	own := g.cluster.Load().ID
	for _, n := range nodes {
		if m, err := parseMeta(n.Meta); err == nil && n.Name != g.conf.Name && m.Cluster.ID == own {
			return nil
		}
	}

	for _, n := range nodes {
		if n.State == memberlist.StateAlive && g.refuseIfStranger(n) != nil {
			refusal = errStranger
		}
	}
	return refusal
}

// handleStranger tells the consensus machine and the operators about a node that gossip has rejected.
func (l *eventLoop) handleStranger(m nodeMeta) {
	c := m.Cluster
	report := &consensus.Report{Cluster: c.ID, Parent: c.Parent, Stage: c.Stage, Members: c.Members, HasMajority: c.HasMajority,
		Started: int64(m.Started)}
	l.stepWithSuspendCheck(consensus.StrangerSeen{ID: m.Node, Report: report})
	l.cluster.rareLog.Warn("stranger "+m.Node.Name, "node refused", "node", m.Node.String(), "mesh", m.Mesh, "reason", errStranger)
}
