package sim

import (
	"fmt"
	"slices"
	"time"

	"gamed/internal/shard"
	"gamed/internal/store"
)

// The checks of this file run after each burst of faults. Otherwise the next fault could end a hang, and so hide it.

const (
	electionLimit = 10 * time.Second
	ownerLimit    = 15 * time.Second
	replyLimit    = 45 * time.Second
	repairLimit   = 3 * time.Minute // the operator may have to replace machines, and a start from the store waits 30 s for them
)

// checkAfterBurst is called when the network and the disks work again. With keepsDead it first checks the nodes that are left.
func (w *world) checkAfterBurst(keepsDead bool) {
	w.run(time.Minute, w.areLinksSettled)
	if keepsDead {
		w.awaitInMajority(electionLimit, w.findMissingLeader)
		w.awaitInMajority(ownerLimit, w.findMissingOwner)
		since := w.now()
		w.awaitInMajority(replyLimit, func() string {
			if !w.canServeAll() {
				return ""
			}
			return w.findOpenCall(since)
		})
	}

	w.startDeadNodes()
	w.run(time.Minute, w.areLinksSettled)
	w.awaitInMajority(electionLimit, w.findMissingLeader)
	since := w.now()
	w.awaitNone(repairLimit+w.extraCatchUpTime(), func() string {
		w.startDeadNodes()
		return w.findOpenCall(since)
	})
}

func (w *world) liveNodes() []*node {
	return slices.DeleteFunc(slices.Clone(w.slots), func(n *node) bool { return n.dead })
}

// areLinksSettled reports whether the live nodes run, and have links to each other and to no other process.
func (w *world) areLinksSettled() bool {
	live := w.liveNodes()
	return !slices.ContainsFunc(live, func(n *node) bool { return !n.runs() || len(n.ends) != len(live)-1 || !n.isLinkedToAll(live) })
}

// awaitNone fails the run unless find returns "" within the limit.
func (w *world) awaitNone(limit time.Duration, find func() string) {
	hang := find()
	for deadline := w.now() + limit; hang != "" && !w.failed; hang = find() {
		if w.now() > deadline {
			w.fail("liveness: %s, %v after the last fault", hang, limit)
		}
		w.run(10*step, nil)
	}
}

// awaitInMajority is awaitNone for as long as some node says that it has a majority. That node refuses "gamed cluster recover".
func (w *world) awaitInMajority(limit time.Duration, find func() string) {
	w.awaitNone(limit, func() string {
		if !slices.ContainsFunc(w.liveNodes(), func(n *node) bool { return n.machine.Status().HasQuorum }) {
			return ""
		}
		return find()
	})
}

// leader returns a node that takes itself for the leader, or nil.
func (w *world) leader() *node {
	for _, n := range w.liveNodes() {
		if n.machine.Status().Leader == n.id.Name {
			return n
		}
	}
	return nil
}

func (w *world) findMissingLeader() string {
	if w.leader() == nil {
		return "a connected majority has no leader"
	}
	return ""
}

// countWarmHolders returns how many live processes have all acknowledged state of a partition in memory.
func (w *world) countWarmHolders(t *shard.Table, partition uint16) (count int) {
	for _, r := range t.Assignments[partition].Replicas {
		if r.IsHolder() && !r.Cold && w.isRunning(t.Member(r.Member).Node) {
			count++
		}
	}
	return count
}

func (w *world) isRunning(process shard.NodeID) bool {
	n := w.nodeNamed(process.Name)
	return n.id == process && !n.dead
}

// findMissingOwner checks rule 3: only a partition without a warm holder may wait.
func (w *world) findMissingOwner() string {
	t := w.newestTable()
	for p := range uint16(shard.Partitions) {
		owner, hasOwner := t.OwnerOf(p)
		if isServed := hasOwner && w.isRunning(owner); !isServed && w.countWarmHolders(t, p) > 0 {
			return fmt.Sprintf("partition %d has a warm holder, but no owner", p)
		}
	}
	return ""
}

// canServeAll reports whether neither rule 3 nor rule 8 lets a partition wait for a node that is down.
func (w *world) canServeAll() bool {
	t := w.newestTable()
	staying := 0
	for _, n := range w.liveNodes() {
		if starting, _ := n.core.Partitions.StartingPartitions(); starting > 0 {
			return false
		}
		if t.Has(n.id) && !n.draining && !w.operator.isRemoving(n) {
			staying++
		}
	}

	for p := range uint16(shard.Partitions) {
		if holders := w.countWarmHolders(t, p); holders == 0 || holders == 1 && w.awaitsRepair(t, p) {
			return false
		}
	}
	return staying >= 2
}

// awaitsRepair reports whether a partition's owner has a damaged entity, and the replica that may have it is down. The partition gets no
// second disk until that node returns or is forgotten.
func (w *world) awaitsRepair(t *shard.Table, partition uint16) bool {
	owner, hasOwner := t.OwnerOf(partition)
	isDown := func(r shard.Replica) bool { return !w.isRunning(t.Member(r.Member).Node) }
	if !hasOwner || w.cfg.Store != store.InFiles || !slices.ContainsFunc(t.Assignments[partition].Replicas, isDown) {
		return false
	}
	return w.disks[w.nodeNamed(owner.Name).slot].files.HasDamage(partition)
}

// findOpenCall describes a call from before a time that has no reply. A purchase may take 12 s in a healthy cluster, so it does not count.
func (w *world) findOpenCall(before time.Duration) string {
	for _, c := range w.clients {
		if i := slices.IndexFunc(c.open, func(o *call) bool { return o.made <= before && o.event != "buy" }); i >= 0 {
			return fmt.Sprintf("%s of %s has no reply", c.open[i].event, c.name)
		}
	}
	return ""
}
