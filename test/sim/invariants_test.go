package sim

import (
	"cmp"
	"fmt"
	"iter"
	"slices"
	"time"

	"gamed/internal/envelope"
	"gamed/internal/player"
	"gamed/internal/shard"
	"gamed/internal/store"
	"gamed/internal/store/state"
	"gamed/internal/store/storetest"
	"gamed/internal/wire"
)

// The invariants of this file hold in every scenario. They look into disks and nodes, because a client would notice their violation only
// after a second, unlikely fault.

// checkDurable is called when a client sees a durable change. The change must be in the store by then, and on two disks if the cluster
// has two copies. A disk that was wiped or corrupted after notBefore may have had it.
func (w *world) checkDurable(key, what string, notBefore time.Duration, hasChange func(state.Sections) bool) {
	mayHaveLost := func(lostAt time.Duration) bool { return lostAt > 0 && lostAt >= notBefore }
	if w.database != nil && !hasChange(w.database.Peek(key)) && !mayHaveLost(w.databaseLostAt) {
		w.fail("durability: %s of %s is acknowledged, but not in the database", what, key)
	}
	if w.cfg.Store != store.InFiles || w.backup != nil && hasChange(w.backup.Peek(key)) { // restored state counts as acknowledged
		return
	}

	count := 0
	for _, d := range w.disks {
		if mayHaveLost(d.lostAt) || hasChange(d.files.Peek(key)) {
			count++
		}
	}
	if count < w.durableDisks {
		w.fail("durability: %s of %s is acknowledged, but on %d disks, want %d", what, key, count, w.durableDisks)
	}

	// This is rule 8, which is stricter than the promise. To break the promise too, a bug needs one more fault, and so many more seeds.
	table := w.newestTable()
	for _, r := range table.Assignments[shard.PartitionOf(key)].Replicas {
		holder := w.nodeNamed(table.Member(r.Member).Node.Name)
		d := w.disks[holder.slot]
		isTrusted := d.raft.member == r.Member && !d.isSpoiled
		if r.IsHolder() && isTrusted && !hasChange(d.files.Peek(key)) {
			w.fail("durability: %s of %s is acknowledged, but not on the disk of the holder %s", what, key, holder.id.Name)
		}
	}
}

// checkMark is called when a node marks an intact entity as damaged. While only one disk is bad, a repair must always be possible.
func (w *world) checkMark(d *disk, key string) {
	if w.durableDisks == 2 && !d.isSpoiled {
		w.fail("repair: a healthy disk has %s, and a mark of damage replaces it", key)
	}
}

// newestTable returns the last table that any node has saved.
func (w *world) newestTable() *shard.Table {
	byTerm := func(a, b *node) int { return cmp.Compare(a.machine.Table().Term, b.machine.Table().Term) }
	return slices.MaxFunc(w.slots, byTerm).machine.Table()
}

func (w *world) nodeNamed(name string) *node { return w.slots[name[1]-'1'] }

// idleCheckInterval is no multiple of the nodes' tick, so that the checks meet all its phases.
const idleCheckInterval = 495 * time.Millisecond

// checkIdlePartitions checks that the partitions which a tick skips have nothing to do. It returns the number of the others.
func (w *world) checkIdlePartitions() (active int) {
	for _, n := range w.slots {
		if !n.runs() {
			continue
		}

		traffic := w.digest.Sum64()
		idle, err := n.core.Partitions.CheckIdle()
		if err != nil {
			w.fail("%s: %v", n.id.Name, err)
		} else if w.digest.Sum64() != traffic {
			w.fail("%s: an idle partition had a message to send", n.id.Name)
		}
		active += shard.Partitions - idle
	}
	return active
}

// awaitEach fails the run unless each violation that find reports now ends within the limit. Clients may keep playing meanwhile, so the
// violations need not all end at the same moment.
func (w *world) awaitEach(limit time.Duration, find func() []string) {
	left := find()
	for deadline := w.now() + limit; len(left) > 0 && w.now() < deadline && !w.failed; {
		w.run(100*time.Millisecond, nil)
		current := find()
		left = slices.DeleteFunc(left, func(violation string) bool { return !slices.Contains(current, violation) })
	}
	for _, violation := range left {
		w.fail("%s, for %v in a healthy cluster", violation, limit)
	}
}

// storesOf yields the stores that must have an entity, with their names.
func (w *world) storesOf(key string) iter.Seq2[string, *storetest.Memory] {
	return func(yield func(string, *storetest.Memory) bool) {
		if w.database != nil {
			yield("the database", w.database)
			return
		}

		table := w.slots[0].machine.Table()
		for _, r := range table.Assignments[shard.PartitionOf(key)].Replicas {
			name := table.Member(r.Member).Node.Name
			if r.IsHolder() && !yield("the disk of "+name, w.disks[name[1]-'1'].files) {
				return
			}
		}
	}
}

// checkSockets checks that every open socket belongs to a session. Otherwise a client that only listens would wait for ever.
func (w *world) checkSockets() {
	w.hasAudit = true
	w.awaitEach(30*time.Second, func() (orphans []string) {
		w.conns = slices.DeleteFunc(w.conns, func(k *conn) bool { return k.closed.Load() || k.node.dead })
		newest := map[string]*conn{}
		for _, k := range w.conns {
			if k.welcome != nil {
				newest[k.player] = k
			}
		}
		for _, k := range w.conns {
			if k.welcome != nil && (newest[k.player] != k || !k.isKnownToOwner()) {
				orphans = append(orphans, fmt.Sprintf("sockets: socket %d of %s on %s belongs to no session", k.id, k.player, k.node.id.Name))
			}
		}
		return orphans
	})
}

func (k *conn) isKnownToOwner() (isKnown bool) {
	key := envelope.PlayerPrefix + k.player
	for _, n := range k.w.slots {
		if n.runs() && n.core.Router.Owns(shard.PartitionOf(key)) {
			_ = n.core.Workers.WithEntity(key, func(_ *shard.Worker, e shard.Entity) { // after an error the caller asks again
				p, ok := e.(*player.Entity)
				isKnown = ok && p.IsConnectedVia(k.node.id.Name)
			})
		}
	}
	k.w.scheduler.runUntilIdle()
	return isKnown
}

// addSilentSockets opens sockets that never send or time out, for each pair of gateway and owner. A call would reveal a lost session.
func (w *world) addSilentSockets() {
	for _, gateway := range w.slots {
		for _, owner := range w.slots {
			k := w.newConn(w.nameOwnedBy(fmt.Sprint("listener", gateway.slot, owner.slot), owner), gateway)
			gateway.core.Gateway.Hello(k, wire.Hello{Attempt: k.id})
			isReported := false
			w.actors = append(w.actors, func() {
				if k.closed.Load() && !isReported {
					isReported = true
					k.hangUp()
				}
			})
		}
	}
}
