// Package shard finds the node that runs an entity, and runs this node's entities on a few goroutines.
//
// It has three parts. The Table names the owner of each partition. The Router delivers a message here when this node owns the entity, and
// otherwise sends it over one hop to the owner. The Workers are n goroutines that run the m entities of this node.
//
//	ws := shard.NewWorkers(shard.Options{Dispatch: shard.Sharded, Workers: 8, New: newEntity})
//	r := shard.NewRouter(self, local, mesh) // local.Post calls ws.Post
//	r.Install(table)                        // for each table that the cluster agrees on
//	err := r.Route(&e)                      // e.Key is "player/ann": its entity handles e, here or on another node
//	r.Close()
//	ws.Close()
package shard

import (
	"encoding/binary"
	"slices"

	"github.com/cespare/xxhash/v2"

	"gamed/internal/envelope"
	"gamed/protocol"
)

// Partitions is the number of slices of the key space. It is the same for every cluster and must never change.
const Partitions = 1021

// NodeID identifies one life of a node: its name and a boot id that is new at each start.
type NodeID = envelope.NodeID

// None is the index that stands for "no node".
const None = ^uint16(0)

// HistoryMax and AbsorbedMax are the largest lengths of the lists of hashes in a table.
const (
	HistoryMax  = 256
	AbsorbedMax = 64
)

// Table says which nodes have each partition. It is immutable once published.
type Table struct {
	Term        uint64 // its version: larger is newer; 0 only in the empty table
	Coordinator string // name of the node that made it; decides between tables of equal terms
	WantCopies  int    // the coordinator's --copies
	Settled     bool   // every partition with an owner is on the nodes that should have it, so no move follows
	Nodes       []NodeID
	Missing     []Missing // nodes that were members and should come back: not in Nodes, neither drained nor forgotten; oldest first

	Owner    [Partitions]uint16  // index into Nodes, or None: the partition is unavailable
	PartTerm [Partitions]uint64  // the fencing token: the Term of the table that named this owner
	Copies   [Partitions]Holders // indexes into Nodes: the nodes beside the owner that have all acknowledged state
	Filling  [Partitions]uint16  // index into Nodes plus one: the node that receives the state and does not count as a copy yet; 0: none
	Since    [Partitions]uint64  // the Term of the table in which the filling began

	// Indexes into Missing, of nodes that may still live. While one of them is listed, the partition is not begun anew.
	Last   [Partitions]Holders // of an unavailable partition: its last owner and copies. The first that is back becomes the owner
	Former [Partitions]Holders // owners and copies that were removed while the partition went on without them

	History  []uint64 // hashes of the tables before this one, newest first, at most HistoryMax
	Absorbed []uint64 // if this table heals a split: hashes of the other side's tables, newest first, at most AbsorbedMax

	// Seal computes these two.
	Hash      uint64 // of all fields above
	OwnerTerm uint64 // the last Term in which an owner changed. A running count of a show survives all other tables
}

// Missing is a node that was in the table and is expected to come back.
type Missing struct {
	ID   NodeID
	Dead bool // true: its process has surely ended; false: it fell silent, and may live on the other side of a split
}

// PartitionOf returns the partition of a key such as "player/ann" or "chat/lobby".
func PartitionOf(key string) uint16 { return uint16(xxhash.Sum64String(key) % Partitions) }

// OwnerOf returns the owner of a partition. It returns false when the partition has no owner or does not exist.
func (t *Table) OwnerOf(part uint16) (NodeID, bool) {
	if part >= Partitions || int(t.Owner[part]) >= len(t.Nodes) {
		return NodeID{}, false
	}
	return t.Nodes[t.Owner[part]], true
}

// Has reports whether a node is in the table. Another life of the same node does not count.
func (t *Table) Has(id NodeID) bool { return slices.Contains(t.Nodes, id) }

// Follows reports whether t is the table old, or was made from it, directly or over several tables.
//
// If t does not follow the table that a node had before, that node was on another side of a split. The owners that t names do not know what
// the node has acknowledged since the split.
func (t *Table) Follows(old *Table) bool {
	return old.Term == 0 || t.Hash == old.Hash || slices.Contains(t.History, old.Hash)
}

// Degraded reports whether a node is missing, or the cluster has too few nodes for its copies. A single node is no cluster yet.
func (t *Table) Degraded() bool {
	return len(t.Missing) > 0 || len(t.Nodes) > 1 && len(t.Nodes) <= t.WantCopies
}

// Short returns the partitions that have fewer copies than they should and could have.
func (t *Table) Short() (short PartSet) {
	for p := range uint16(Partitions) {
		if t.Owner[p] != None && t.Copies[p].Len() < min(t.WantCopies, len(t.Nodes)-1) {
			short.Add(p)
		}
	}
	return short
}

// Full reports whether no partition is short of copies.
func (t *Table) Full() bool { return t.Short() == PartSet{} }

// Newer reports whether t may replace old: its term is larger or, for equal terms, the name of its coordinator is.
func (t *Table) Newer(old *Table) bool {
	if t.Term != old.Term {
		return t.Term > old.Term
	}
	return t.Coordinator > old.Coordinator
}

// Seal computes Hash and returns t. Call it once, before the table is published.
func (t *Table) Seal() *Table {
	b := make([]byte, 0, 52*Partitions)
	put := func(v uint64) { b = binary.BigEndian.AppendUint64(b, v) }
	flag := func(on bool) { b = protocol.AppendBool(b, on) }
	node := func(n NodeID) {
		put(uint64(len(n.Name)))
		b = append(b, n.Name...)
		put(n.Boot)
	}
	put(t.Term)
	flag(t.Settled)
	put(uint64(t.WantCopies))
	put(uint64(len(t.Coordinator)))
	b = append(b, t.Coordinator...)
	put(uint64(len(t.Nodes)))
	for _, n := range t.Nodes {
		node(n)
	}
	put(uint64(len(t.Missing)))
	for _, m := range t.Missing {
		node(m.ID)
		flag(m.Dead)
	}
	for p := range Partitions {
		put(t.PartTerm[p])
		put(t.Since[p])
		put(uint64(t.Owner[p])<<16 | uint64(t.Filling[p]))
		for _, h := range [...]*Holders{&t.Copies[p], &t.Last[p], &t.Former[p]} {
			put(uint64(h[0])<<48 | uint64(h[1])<<32 | uint64(h[2])<<16 | uint64(h[3]))
		}
	}
	for _, hashes := range [][]uint64{t.History, t.Absorbed} {
		put(uint64(len(hashes)))
		for _, h := range hashes {
			put(h)
		}
	}
	t.Hash, t.OwnerTerm = xxhash.Sum64(b), slices.Max(t.PartTerm[:])
	return t
}

// Initial returns the empty table that all callers share. Do not change it.
func Initial() *Table { return &empty }

// Empty returns a new empty table, in which no partition has an owner.
func Empty() *Table {
	t := empty
	return &t
}

var empty = func() Table {
	t := Table{}
	for p := range t.Owner {
		t.Owner[p] = None
	}
	return *t.Seal()
}()
