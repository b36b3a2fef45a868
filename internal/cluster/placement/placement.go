// Package placement computes which node should own each partition and which nodes should hold its copies. The result depends only on the
// names and zones of the nodes. So every node computes the same placement, without state, clock or network.
//
//	a := placement.Compute([]placement.Node{{Name: "gamed-1"}, {Name: "gamed-2"}, {Name: "gamed-3"}}, 1)
//	owner := a.Nodes[a.Holders[17][0]] // the node that should own partition 17
//	first := a.Nodes[a.Holders[17][1]] // the node that should have its first copy
//
// Owners are chosen by consistent hashing with bounded loads. A node owns at most 1.05 times its share, and a join moves about 1/n of the
// partitions. The copy of a partition is the node that would own it if the owner were not there. So after a crash the copy is already
// where the partition has to go. A restarted node keeps its name, so a restart moves nothing. With zones, a copy is in another
// zone than its owner, if there is one.
package placement

import (
	"cmp"
	"math"
	"slices"
	"strconv"

	"github.com/buraksezer/consistent"
	"github.com/cespare/xxhash/v2"

	"gamed/internal/shard"
)

// These settings decide the assignment, so all nodes must have the same ones.
//
// The busiest node limits a cluster. With 11 nodes, a load factor of 1.25 gives it 1.24 times its share of owners, and 1.05 gives it 1.06.
// In return a join moves 1.07 times the minimum of replicas instead of 0.98, and with 27 nodes 1.27 instead of 1.10.
const (
	Hasher        = "xxhash64" // hashes partition numbers and virtual nodes
	virtualNodes  = 100        // virtual nodes for each node
	maxLoadFactor = 1.05       // the most that a node may own, as a multiple of its equal share
)

// Node is a node that may get partitions.
type Node struct {
	Name string
	Zone string // nodes of one zone may fail together; "" is a zone like any other
}

// Assignment names the nodes that should be the owner and the copies of each partition. It is immutable.
type Assignment struct {
	Nodes   []Node                     // sorted by name
	Holders [shard.Partitions][]uint16 // indexes into Nodes: the owner, then the copies
}

// Compute places the partitions on nodes with different names, in any order. Each partition gets the given number of copies, or as many as
// there are other nodes. It takes about 1 ms for 3 nodes, 10 ms for 12 and 0.3 s for 100.
func Compute(nodes []Node, copies int) *Assignment {
	a := &Assignment{Nodes: slices.SortedFunc(slices.Values(nodes), func(x, y Node) int { return cmp.Compare(x.Name, y.Name) })}
	if len(nodes) == 0 {
		return a
	}

	members := make([]consistent.Member, len(nodes))
	index := make(map[string]uint16, len(nodes))
	for i, n := range a.Nodes {
		members[i] = ringMember(n.Name)
		index[n.Name] = uint16(i)
	}

	ring := consistent.New(members, consistent.Config{
		Hasher: hasher{}, PartitionCount: shard.Partitions, ReplicationFactor: virtualNodes, Load: maxLoadFactor,
	})
	for p := range a.Holders {
		a.Holders[p] = []uint16{index[ring.GetPartitionOwner(p).String()]}
	}
	if len(nodes) == 1 {
		return a
	}

	for i, m := range members {
		ring.Remove(m.String())
		for p := range a.Holders {
			if a.Holders[p][0] == uint16(i) {
				a.addCopies(p, index[ring.GetPartitionOwner(p).String()], min(copies, len(nodes)-1))
			}
		}
		ring.Add(m)
	}
	return a
}

// IsFor reports whether Compute has made the assignment for these nodes, sorted by name, and this number of copies.
func (a *Assignment) IsFor(nodes []Node, copies int) bool {
	return slices.Equal(a.Nodes, nodes) && len(a.Holders[0]) == min(copies+1, len(nodes))
}

// addCopies chooses the copies of a partition. successor is the node that would own it without its owner. The order of preference:
//
//  1. nodes in the zone that has the fewest replicas of the partition so far;
//  2. the successor;
//  3. the highest weight, by rendezvous hashing (Thaler and Ravishankar, 1998).
func (a *Assignment) addCopies(partition int, successor uint16, copies int) {
	for range copies {
		inZone := map[string]int{}
		for _, i := range a.Holders[partition] {
			inZone[a.Nodes[i].Zone]++
		}

		weight := func(i uint16) uint64 {
			if i == successor {
				return math.MaxUint64
			}
			return xxhash.Sum64String(a.Nodes[i].Name + "/" + strconv.Itoa(partition))
		}

		var free []uint16
		for i := range uint16(len(a.Nodes)) {
			if !slices.Contains(a.Holders[partition], i) {
				free = append(free, i)
			}
		}

		a.Holders[partition] = append(a.Holders[partition], slices.MinFunc(free, func(x, y uint16) int {
			return cmp.Or(cmp.Compare(inZone[a.Nodes[x].Zone], inZone[a.Nodes[y].Zone]), cmp.Compare(weight(y), weight(x)))
		}))
	}
}

type ringMember string

func (m ringMember) String() string { return string(m) }

type hasher struct{}

func (hasher) Sum64(b []byte) uint64 { return xxhash.Sum64(b) }
