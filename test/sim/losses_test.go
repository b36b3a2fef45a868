package sim

import (
	"slices"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"gamed/internal/cluster/consensus"
	"gamed/internal/shard"
	"gamed/internal/store"
	"gamed/internal/store/storetest"
)

// This file destroys data, but never more than gamed promises to survive. Only here does the simulator use what no node can know.

// exposure records which disks may be missing durable changes. With two copies gamed survives one such disk, whatever else happens. The
// zero value has none.
type exposure struct {
	slots     []int
	isGeneral bool // some state may be on one disk, as in a cluster that grows or was restored
}

func (e *exposure) add(slot int) {
	if !slices.Contains(e.slots, slot) {
		e.slots = append(e.slots, slot)
	}
}

func (e *exposure) isNone() bool { return !e.isGeneral && len(e.slots) == 0 }

// updateExposure forgets the lost disks once each partition is on two others. Corruption may stay unnoticed, so it counts for ever.
func (w *world) updateExposure() {
	table := w.newestTable()
	isExposed := func(a shard.Assignment) bool {
		isLost := func(r shard.Replica) bool { return !w.exists(table.Member(r.Member)) }
		return a.Count(shard.Owner)+a.Count(shard.Copy) < 2 || slices.ContainsFunc(a.Replicas, isLost)
	}
	isSpoiled := slices.ContainsFunc(w.disks, func(d *disk) bool { return d.isSpoiled })
	if !isSpoiled && !slices.ContainsFunc(table.Assignments[:], isExposed) {
		w.exposure = exposure{}
	}
}

// exists reports whether a member still has its data directory, or its process if it has not saved a table yet.
func (w *world) exists(m *shard.Member) bool {
	n := w.nodeNamed(m.Node.Name)
	return w.disks[n.slot].raft.member == m.ID || !n.dead && n.id == m.Node
}

// mayLoseDisk reports whether no durable change may be lost with a node's data directory, at this very moment. The cluster may need its
// operator afterwards.
func (w *world) mayLoseDisk(n *node) bool {
	if w.operator == nil || !w.cfg.HasDir || !w.survivesRestart() {
		return false
	}
	isOnlyLoss := !w.exposure.isGeneral && !slices.ContainsFunc(w.exposure.slots, func(slot int) bool { return slot != n.slot })
	return w.database != nil || w.durableDisks == 2 && isOnlyLoss
}

// replaceDisk kills a node, and gives it an empty data directory.
func (w *world) replaceDisk(n *node) {
	n.kill(false)
	offUntil := w.disks[n.slot].offUntil
	w.cure(w.disks[n.slot])
	w.disks[n.slot] = w.newDisk()
	w.disks[n.slot].lostAt = w.now()
	w.disks[n.slot].offUntil = offUntil
}

// replaceMachine is replaceDisk, but the node stays away for a while.
func (w *world) replaceMachine(n *node) {
	n.kill(true)
	w.replaceDisk(n)
	w.disks[n.slot].offUntil = w.now() + logUniform(w.noise, 3*time.Second, 30*time.Second)
}

// burnMajority destroys all machines but one, if that one or the database has everything.
func (w *world) burnMajority(survivor *node) bool {
	if !w.mayLoseDisk(survivor) || w.database == nil && !w.holdsEverything(survivor) {
		return false
	}
	for _, n := range w.nodesExcept(survivor) {
		w.replaceMachine(n)
	}
	w.exposure.isGeneral = true
	return true
}

// holdsEverything reports whether a node's disk has all acknowledged changes, and whether its table says so.
func (w *world) holdsEverything(n *node) bool {
	lacksPartition := func(o *node) bool {
		roles := o.machine.Table().Roles(n.id)
		return slices.ContainsFunc(roles[:], func(r shard.Role) bool { return !r.IsHolder() })
	}
	return w.exposure.isNone() && !slices.ContainsFunc(w.slots, lacksPartition)
}

// rotDisk lets blocks go bad under a running node.
func (w *world) rotDisk(n *node) {
	d := w.disks[n.slot]
	if !d.isSpoiled {
		d.files.HidesDamage = w.noise.IntN(3) > 0
	}
	d.isSpoiled = true
	d.lostAt = w.now()
	d.files.Damage(func(string) bool { return w.noise.IntN(2) == 0 })
}

// allowRollbacks lets the fault "go-back" happen, as when a lagging standby takes over. gamed then writes again what is in memory, and
// promises nothing for the rest. So from now on some node must keep each entity in memory.
func (w *world) allowRollbacks() {
	var next time.Duration
	w.goBack = w.database.Backup()
	w.actors = append(w.actors, func() {
		if w.now() >= next {
			next = w.now() + logUniform(w.noise, 100*time.Millisecond, 8*time.Second)
			w.goBack = w.database.Backup()
		}
	})
}

// limitRollbacks lets the standby catch up if a stopping node takes the last memory of a partition with it. The last node of a cluster
// does that when it has saved everything.
func (w *world) limitRollbacks(leaving *node) {
	if w.goBack != nil && !w.isReplaceable(leaving) {
		w.goBack = w.database.Backup()
	}
}

func (w *world) rollBackDatabase() bool {
	if w.goBack != nil {
		w.goBack()
		w.databaseLostAt = w.now()
	}
	return w.goBack != nil
}

// stores returns the files of a disk, and the database if there is one.
func (w *world) stores(d *disk) []*storetest.Memory {
	if w.database == nil {
		return []*storetest.Memory{d.files}
	}
	return []*storetest.Memory{d.files, w.database}
}

// survivesRestart reports whether the cluster keeps its money if all nodes exit.
func (w *world) survivesRestart() bool { return w.cfg.Store != store.InMemory && w.goBack == nil }

// sparable reports whether gamed guarantees that no money is lost if n exits now. With a store it always does.
func (w *world) sparable(n *node) bool {
	isDrained := func(o *node) bool { return o != n && (o.draining || o.isCordoned && w.isHolderInAnyTable(o)) }
	isShrinking := w.hasUnappliedProposal() || slices.ContainsFunc(w.liveNodes(), isDrained)
	mayDropCopy := w.database != nil && isShrinking // with a database a removed copy does not stay as a spare
	return w.survivesRestart() || w.isReplaceable(n) && !mayDropCopy
}

func (w *world) isHolderInAnyTable(n *node) bool {
	return slices.ContainsFunc(w.liveNodes(), func(o *node) bool {
		m := o.machine.Table().MemberOf(n.id)
		return m != nil && holdsAny(o.machine.Table(), m.ID)
	})
}

// mayDrain reports whether gamed guarantees that no money is lost if a node gives its partitions away now. With a database, the leader
// drops that node's copies while it believes that their owner is alive. If the owner is dead, only the database has the state then.
func (w *world) mayDrain() bool {
	hasExited := func(process shard.NodeID) bool { return !w.isRunning(process) }
	listsDeadProcess := func(n *node) bool { return slices.ContainsFunc(n.machine.Table().Nodes, hasExited) }
	return w.goBack == nil || !slices.ContainsFunc(w.liveNodes(), listsDeadProcess)
}

// recordProposal is called for each message of a node.
func (w *world) recordProposal(sent consensus.Message) {
	m := new(raftpb.Message)
	if w.goBack != nil && proto.Unmarshal(sent.Raft, m) == nil && len(m.GetEntries()) > 0 {
		w.proposed[sent.Cluster] = max(w.proposed[sent.Cluster], m.GetIndex()+uint64(len(m.GetEntries())))
	}
}

func (w *world) hasUnappliedProposal() bool {
	return slices.ContainsFunc(w.liveNodes(), func(n *node) bool {
		r := n.machine.Report()
		return n.isSavingLog || r.Applied < w.proposed[r.Cluster]
	})
}

// isReplaceable reports whether, in every table in use, other nodes hold all of n's data: in memory or, with files, on their disks.
func (w *world) isReplaceable(n *node) bool {
	for _, o := range w.slots {
		t := o.machine.Table()
		self := t.MemberByName(n.id.Name)
		if self == nil || o.dead && !w.cfg.HasDir {
			continue
		}

		remains := func(s shard.Replica) bool {
			m := t.Member(s.Member)
			holder := w.slots[m.Node.Name[1]-'1']
			isThere := holder.id == m.Node && !holder.dead && holder.leaves == 0 || w.cfg.Store == store.InFiles
			return s.IsHolder() && m != self && isThere
		}

		for _, line := range &t.Assignments {
			// A spare counts too. If its successor was dead before it took over, the spare has the only state.
			holds := slices.ContainsFunc(line.Replicas, func(s shard.Replica) bool { return s.Member == self.ID })
			// A surplus copy does not count: the leader may drop it before it notices that the others are dead.
			isGone := func(s shard.Replica) bool { return s.IsHolder() && !remains(s) }
			gone := len(line.Replicas) - len(slices.DeleteFunc(slices.Clone(line.Replicas), isGone))
			if holds && (gone > t.WantCopies || !slices.ContainsFunc(line.Replicas, remains)) {
				return false
			}
		}
	}
	return true
}

func (w *world) hasDisk(slot int, id shard.MemberID) bool {
	_, member, err := consensus.ReadLog(w.disks[slot].log)
	return err == nil && member == id
}

// mayWipe reports whether a cluster recovers automatically from the loss of a node's data directory.
func (w *world) mayWipe(n *node) bool {
	t := w.slots[0].machine.Table()
	isAtRest := !slices.ContainsFunc(w.slots, func(o *node) bool { return o.dead || o.draining || o.machine.Table().Hash() != t.Hash() })
	isAtRest = isAtRest && !slices.ContainsFunc(w.slots, (*node).hasProposedTable) // that table may make n the only holder of a partition
	hasAllDisks := !slices.ContainsFunc(t.Members, func(m shard.Member) bool { return !w.hasDisk(int(m.Node.Name[1]-'1'), m.ID) })
	return w.cfg.HasDir && isAtRest && hasAllDisks && t.Settled && len(t.Voters()) >= 3 && (w.database != nil || w.isReplaceable(n))
}

func (n *node) hasProposedTable() bool { return n.isSavingLog || len(n.w.disks[n.slot].raft.terms) > 0 }
