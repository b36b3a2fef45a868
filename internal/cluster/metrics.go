package cluster

import (
	"github.com/prometheus/client_golang/prometheus"

	"gamed/internal/base/logging/metric"
	"gamed/internal/shard"
)

// metrics describes the cluster as this node sees it. The mesh has its own metrics for the links.
type metrics struct {
	members        [stateCount]prometheus.Gauge
	term           prometheus.Gauge
	nodes          prometheus.Gauge
	owned          prometheus.Gauge
	copies         prometheus.Gauge
	leader         prometheus.Gauge
	ready          prometheus.Gauge
	installed      prometheus.Counter
	malformed      prometheus.Counter
	refused        prometheus.Counter
	contactsMade   prometheus.Counter
	contactsFailed prometheus.Counter
	overflow       prometheus.Counter
	lost           prometheus.Counter
	partial        prometheus.Counter
}

func newMetrics(reg prometheus.Registerer, malformedMeta func() uint64) *metrics {
	group := metric.Of(reg, "cluster")
	m := &metrics{
		term:      group.Gauge("table_term", "Version number of the partition table that this node uses."),
		nodes:     group.Gauge("table_nodes", "Nodes in the partition table that this node uses."),
		owned:     group.Gauge("partitions_owned", "Partitions that this node owns."),
		copies:    group.Gauge("partitions_backed", "Partitions whose copy this node holds."),
		leader:    group.Gauge("leader", "1 while this node is Raft's leader."),
		ready:     group.Gauge("ready", "1 while the cluster lets this node serve: it is a member, and holds a lease from the voters."),
		installed: group.Counter("tables_installed_total", "New versions of the partition table that this node has applied."),
		malformed: group.Counter("malformed_total", "Cluster messages from other nodes that could not be decoded, and were ignored."),
		refused: group.Counter("refused_total", "Nodes found by gossip and rejected, "+
			"because their settings or wire version are incompatible."),
		lost: group.Counter("partitions_lost_total",
			"Partitions that lost their state, because all nodes that had it are gone. The node that reassigns them counts them."),
		partial: group.Counter("partitions_partial_total",
			"Partitions that went back to an older state, because their owner and all copies were given up. Counted where they are reassigned."),
		overflow: group.Counter("overflow_total", "Messages about nodes that were dropped because there were too many nodes."),
	}

	tries := group.Counters("contacts_total", "Attempts to contact nodes that are not members now.", "result")
	m.contactsMade = tries.WithLabelValues("ok")
	m.contactsFailed = tries.WithLabelValues("failed")
	members := group.Gauges("members", "Members known, by state.", "state")
	for s := range stateCount {
		m.members[s] = members.WithLabelValues(s.String())
	}

	group.CounterFunc("stray_metadata_total", "Gossip messages about nodes whose metadata could not be read.", malformedMeta)
	return m
}

// recordTable updates the metrics for a new table.
func (m *metrics) recordTable(t *shard.Table, self shard.NodeID) {
	m.installed.Inc()
	m.term.Set(float64(t.Term))
	m.nodes.Set(float64(len(t.Nodes)))
	var count [shard.Owner + 1]int
	for _, role := range t.Roles(self) {
		count[role]++
	}
	m.owned.Set(float64(count[shard.Owner]))
	m.copies.Set(float64(count[shard.Copy]))
}
