package sim

import (
	"cmp"
	"slices"
	"time"

	"gamed/internal/base/timing"
	"gamed/internal/cluster/consensus"
	"gamed/internal/envelope"
	"gamed/internal/shard"
	"gamed/internal/store/storetest"
)

// A fork loses changes that are not durable: partitions start from the store, or a node that is cut off serves a history that it will
// discard. A check may excuse only what was going on near a fork.

const (
	persistTime = time.Second // a healthy store has a change after this time
	// staleTime is for how long after a fork a gateway may still write pushes of the discarded history: until it has the table. That
	// excuses a gap in a stream, but no call that is made after the fork may be lost.
	staleTime = timing.Lease
)

type span struct{ from, until time.Duration }

// forks records when changes may have been lost.
type forks struct {
	spans       []span
	healthyFrom time.Duration // since then the lobby's changes can be persisted
	safeUntil   time.Duration // the lobby's changes until then are persisted
	copiedUntil time.Duration // the changes until then are on the disks of two nodes
}

func (f *forks) hasAny() bool { return len(f.spans) > 0 }

// add records a fork that has lost the changes of a time.
func (f *forks) add(from, until time.Duration) {
	if last := len(f.spans) - 1; last >= 0 && from <= f.spans[last].until {
		f.spans[last] = span{from: min(from, f.spans[last].from), until: until}
		return
	}
	f.spans = append(f.spans, span{from: from, until: until})
}

func (f *forks) overlap(during span) bool {
	return slices.ContainsFunc(f.spans, func(s span) bool { return s.from <= during.until && during.from <= s.until })
}

// hasForkSince reports whether a fork can explain what has happened from then until now.
func (w *world) hasForkSince(then time.Duration) bool {
	return w.forks.overlap(span{from: then, until: w.now()})
}

// recordFork is called for each notice of a node.
func (w *world) recordFork(kind consensus.NoticeKind) {
	switch {
	case kind == consensus.Partial:
		w.forks.add(w.forks.copiedUntil, w.now())
	case kind == consensus.FromStore, kind == consensus.Recovered, kind == consensus.Founded && w.tables > 0:
		w.forks.add(w.forks.safeUntil, w.now())
	}
}

// noteLeftOut is called when n installs a table. The history of a node that is cut off forks where the majority went on without it.
func (n *node) noteLeftOut(t *shard.Table) {
	if t.IsCutOff {
		return
	}
	n.leftOutAt = 0
	for _, other := range n.w.slots {
		if other != nil && other.leftOutAt == 0 && !t.Has(other.id) && t.Term > other.core.Router.Table().Term {
			other.leftOutAt = n.w.now()
		}
	}
}

// watchForks is called in each step, and for each new table.
func (w *world) watchForks() {
	f, now := &w.forks, w.now()
	for _, n := range w.slots {
		if !n.dead && n.isCutOff {
			f.add(cmp.Or(n.leftOutAt, now), now+step)
		}
	}

	if w.resets {
		w.guesses.add(now, now+timing.Lease)
	}

	if !w.canPersistLobby() || slices.ContainsFunc(w.disks, w.isImpaired) {
		f.healthyFrom = now
	} else if now-f.healthyFrom > persistTime {
		f.safeUntil = now - persistTime
		if !slices.ContainsFunc(w.slots, func(n *node) bool { return !n.dead && n.hasLonePartition }) {
			f.copiedUntil = f.safeUntil
		}
	}
}

// canPersistLobby reports whether the lobby's changes can be persisted. A recent join is also a change of its player.
func (w *world) canPersistLobby() bool {
	canPersist := func(key string) bool {
		return slices.ContainsFunc(w.slots, func(n *node) bool { return n.canPersist(shard.PartitionOf(key)) })
	}
	isJoinHeldUp := func(c *client) bool {
		return c.joined.until > w.forks.safeUntil && !canPersist(envelope.PlayerPrefix+c.name)
	}
	return canPersist(envelope.RoomKey(lobby)) && !slices.ContainsFunc(w.clients, isJoinHeldUp)
}

// canPersist reports whether n owns a partition, and reaches its copies. A database gets only what all copies have.
func (n *node) canPersist(partition uint16) bool {
	w := n.w
	if !n.runs() || n.isCutOff || w.now() >= n.lease || !n.core.Router.Owns(partition) {
		return false
	}

	return !slices.ContainsFunc(n.core.Router.Table().NodesWithRole(shard.Copy, partition), func(holder shard.NodeID) bool {
		e := n.ends[holder]
		return e == nil || !e.other.node.runs() || !w.passes(n, e.other.node, e.link.via) || w.now() < max(e.full, e.other.full)
	})
}

// isImpaired reports whether a fault delays the writes of a machine. A slow write goes on after its disk was cured.
func (w *world) isImpaired(d *disk) bool {
	return d.isFailing || d.gray.syncTime > 0 || slices.ContainsFunc(w.stores(d), (*storetest.Memory).HasSlowWrite)
}
