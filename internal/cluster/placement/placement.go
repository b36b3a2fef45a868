// Package placement computes which node should own each partition and which nodes should hold its copies. The result depends only on the
// names of the nodes. So every node computes the same answer, without state, clock or network.
//
//	a := placement.Compute([]string{"gamed-1", "gamed-2", "gamed-3"})
//	owner := a.Names[a.Owner[17]]      // the node that should own partition 17
//	copy := a.Names[a.Holder(17, 1)] // the node that should have its first copy
//
// Owners are chosen by consistent hashing with bounded loads. A node owns at most 1.25 times its share, and a join moves about 1/n of the
// partitions. The copy of a partition is the node that would own it if the owner were not there. So after a crash the copy is already
// where the partition has to go. A restarted node keeps its name, so a restart moves nothing.
package placement

import (
	"cmp"
	"slices"
	"strconv"

	"github.com/buraksezer/consistent"
	"github.com/cespare/xxhash/v2"

	"gamed/internal/shard"
)

// These settings decide the assignment, so all nodes must have the same ones. They are part of the configuration hash.
const (
	Hasher   = "xxhash64" // hashes partition numbers and virtual nodes
	replicas = 100        // virtual nodes for each node
	load     = 1.25       // the most that a node may own, as a multiple of its equal share
)

// Assignment names the wanted owner and copy of each partition. It is immutable.
type Assignment struct {
	Names []string                 // sorted, without duplicates
	Owner [shard.Partitions]uint16 // index into Names; shard.None when there are no names
	Copy  [shard.Partitions]uint16 // index into Names; shard.None when there are fewer than two
}

// Compute places the partitions on the named nodes. The order of names does not matter; a name given twice counts once.
// It takes about 1 ms for 3 names, 10 ms for 12 and 0.26 s for 100.
func Compute(names []string) *Assignment {
	a := &Assignment{Names: slices.Compact(slices.Sorted(slices.Values(names)))}
	for p := range shard.Partitions {
		a.Owner[p], a.Copy[p] = shard.None, shard.None
	}
	if len(a.Names) == 0 {
		return a
	}
	members := make([]consistent.Member, len(a.Names))
	index := make(map[string]uint16, len(a.Names))
	for i, n := range a.Names {
		members[i], index[n] = member(n), uint16(i)
	}
	ring := consistent.New(members, consistent.Config{
		Hasher: hasher{}, PartitionCount: shard.Partitions, ReplicationFactor: replicas, Load: load,
	})
	for p := range shard.Partitions {
		a.Owner[p] = index[ring.GetPartitionOwner(p).String()]
	}
	if len(a.Names) < 2 {
		return a
	}
	for i, m := range members {
		ring.Remove(m.String())
		for p := range shard.Partitions {
			if a.Owner[p] == uint16(i) {
				a.Copy[p] = index[ring.GetPartitionOwner(p).String()]
			}
		}
		ring.Add(m)
	}
	return a
}

// Holder returns the node that should have the partition p, as an index into Names: the owner for n = 0, the nth copy for n > 0. It returns
// shard.None when there are too few nodes.
//
// The first copy is Copy. Further copies are chosen among the remaining nodes by rendezvous hashing (Thaler and Ravishankar, 1998).
func (a *Assignment) Holder(p, n int) uint16 {
	switch {
	case n == 0:
		return a.Owner[p]
	case n == 1:
		return a.Copy[p]
	case n >= len(a.Names):
		return shard.None
	}
	type choice struct {
		weight uint64
		i      uint16
	}
	var rest []choice
	for i, name := range a.Names {
		if i := uint16(i); i != a.Owner[p] && i != a.Copy[p] {
			rest = append(rest, choice{xxhash.Sum64String(name + "/" + strconv.Itoa(p)), i})
		}
	}
	slices.SortFunc(rest, func(x, y choice) int { return cmp.Or(cmp.Compare(y.weight, x.weight), cmp.Compare(x.i, y.i)) })
	return rest[n-2].i
}

type member string

func (m member) String() string { return string(m) }

type hasher struct{}

func (hasher) Sum64(b []byte) uint64 { return xxhash.Sum64(b) }
