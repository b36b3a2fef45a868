package stock

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"gamed/internal/shard"
)

// picture describes the demo's cluster at one moment. The difference between two pictures shows what a command has done. Its lists have
// names of nodes; "" stands for none.
type picture struct {
	owner    []string // of each partition
	sessions []string // for each bot, the owner of its session
	sockets  []string // for each bot, the node that it is connected to
	lost     uint64   // sessions that have been lost so far
}

// picture describes the cluster by the table of the first of these nodes. There is always one: the last node cannot be ended.
func (d *demo) picture(by []*demoNode) picture {
	p := picture{owner: by[0].owners(), lost: d.totals.lost.Load()}
	for _, b := range d.bots {
		p.sessions, p.sockets = append(p.sessions, p.owner[shard.PartitionOf("player/"+b.name)]), append(p.sockets, b.where())
	}
	return p
}

// count returns how often a list has a node.
func count(list []string, node string) (n int) {
	for _, name := range list {
		if name == node {
			n++
		}
	}
	return n
}

// changes returns in how many places a list differs from an earlier one.
func changes(before, after []string) (n int) {
	for i := range before {
		if before[i] != after[i] {
			n++
		}
	}
	return n
}

// takers says which nodes have taken over a node's partitions, and how many each.
func (p picture) takers(before picture, node string) string {
	taken := map[string]int{}
	for i, owner := range before.owner {
		if owner == node {
			taken[cmp.Or(p.owner[i], "nobody")]++
		}
	}

	var parts []string
	for _, name := range slices.Sorted(maps.Keys(taken)) {
		parts = append(parts, fmt.Sprintf("%s %d", name, taken[name]))
	}
	return strings.Join(parts, ", ")
}

// servedTwice returns how many partitions have an owner on more than one side of a split.
func servedTwice(sides [][]*demoNode) int {
	var served [shard.Partitions]int
	for _, side := range sides {
		if i := slices.IndexFunc(side, func(n *demoNode) bool { return n.gone == "" }); i >= 0 {
			for part, owner := range side[i].owners() {
				if owner != "" {
					served[part]++
				}
			}
		}
	}
	return len(slices.DeleteFunc(served[:], func(sides int) bool { return sides < 2 }))
}

func (n *demoNode) table() *shard.Table { return n.server.Cluster().Table() }

// owners returns the owner of each partition, by the node's table.
func (n *demoNode) owners() []string {
	t := n.table()
	names := make([]string, shard.Partitions)
	for part := range names {
		owner, _ := t.OwnerOf(uint16(part))
		names[part] = owner.Name
	}
	return names
}

// owned returns how many partitions the node owns.
func (n *demoNode) owned() int { return count(n.owners(), n.addrs.Node) }

// misses reports whether the other node was in this one's table, and is neither drained nor forgotten.
func (n *demoNode) misses(other *demoNode) bool {
	return slices.ContainsFunc(n.table().Missing, func(m shard.Missing) bool { return m.ID.Name == other.addrs.Node })
}

// agree reports whether these nodes have the same table, in which no other node owns a partition, and whether also holds for each.
func agree(nodes []*demoNode, also func(*demoNode) bool) bool {
	owners := nodes[0].owners()
	others := len(owners) - count(owners, "")
	for _, n := range nodes {
		if n.table().Hash() != nodes[0].table().Hash() || !also(n) {
			return false
		}
		others -= count(owners, n.addrs.Node)
	}
	return others == 0
}
