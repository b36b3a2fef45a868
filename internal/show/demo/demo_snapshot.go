package demo

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"gamed/internal/shard"
)

// clusterSnapshot describes the demo's cluster at one moment. The difference between two snapshots shows what a command has done. Its lists
// have names of nodes; "" stands for none.
type clusterSnapshot struct {
	owners       []string // of each partition
	sessions     []string // for each bot, the owner of its session
	sockets      []string // for each bot, the node that it is connected to
	lostSessions uint64   // sessions that have been lost so far
}

// snapshotCluster describes the cluster by the table of the first of these nodes. There is always one: the last node cannot be ended.
func (d *demo) snapshotCluster(nodes []*demoNode) clusterSnapshot {
	snapshot := clusterSnapshot{owners: nodes[0].partitionOwners(), lostSessions: d.totals.lostSessions.Load()}
	for _, b := range d.bots {
		snapshot.sessions = append(snapshot.sessions, snapshot.owners[shard.PartitionOf("player/"+b.name)])
		snapshot.sockets = append(snapshot.sockets, b.connectedNodeName())
	}
	return snapshot
}

// countOccurrences returns how often a list has a node.
func countOccurrences(list []string, node string) (n int) {
	for _, name := range list {
		if name == node {
			n++
		}
	}
	return n
}

// countDifferences returns at how many indexes a list differs from an earlier one.
func countDifferences(before, after []string) (n int) {
	for i := range before {
		if before[i] != after[i] {
			n++
		}
	}
	return n
}

// describeNewOwners says which nodes have taken over a node's partitions, and how many each.
func (s clusterSnapshot) describeNewOwners(before clusterSnapshot, oldOwner string) string {
	taken := map[string]int{}
	for i, owner := range before.owners {
		if owner == oldOwner {
			taken[cmp.Or(s.owners[i], "nobody")]++
		}
	}

	var items []string
	for _, name := range slices.Sorted(maps.Keys(taken)) {
		items = append(items, fmt.Sprintf("%s %d", name, taken[name]))
	}
	return strings.Join(items, ", ")
}

// countMultiplyOwned returns how many partitions have an owner on more than one side of a split.
func countMultiplyOwned(sides [][]*demoNode) int {
	var served [shard.Partitions]int
	for _, side := range sides {
		if i := slices.IndexFunc(side, func(n *demoNode) bool { return n.endReason == "" }); i >= 0 {
			for partition, owner := range side[i].partitionOwners() {
				if owner != "" {
					served[partition]++
				}
			}
		}
	}
	return len(slices.DeleteFunc(served[:], func(sides int) bool { return sides < 2 }))
}

func (n *demoNode) partitionTable() *shard.Table { return n.server.Cluster().Table() }

// partitionOwners returns the owner of each partition, by the node's table.
func (n *demoNode) partitionOwners() []string {
	t := n.partitionTable()
	names := make([]string, shard.Partitions)
	for partition := range names {
		owner, _ := t.OwnerOf(uint16(partition))
		names[partition] = owner.Name
	}
	return names
}

// ownedPartitionCount returns how many partitions the node owns.
func (n *demoNode) ownedPartitionCount() int {
	return countOccurrences(n.partitionOwners(), n.addrs.Node)
}

// listsAsMissing reports whether n's table lists the other node as missing: it was a member, and was neither drained nor forgotten.
func (n *demoNode) listsAsMissing(other *demoNode) bool {
	return slices.ContainsFunc(n.partitionTable().Missing, func(m shard.Missing) bool { return m.ID.Name == other.addrs.Node })
}

// haveSameTable reports whether these nodes have the same table, in which no other node owns a partition, and whether condition holds for
// each.
func haveSameTable(nodes []*demoNode, condition func(*demoNode) bool) bool {
	owners := nodes[0].partitionOwners()
	others := len(owners) - countOccurrences(owners, "")
	for _, n := range nodes {
		if n.partitionTable().Hash() != nodes[0].partitionTable().Hash() || !condition(n) {
			return false
		}
		others -= countOccurrences(owners, n.addrs.Node)
	}
	return others == 0
}
