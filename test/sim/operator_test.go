package sim

import (
	"errors"
	"slices"
	"time"

	"gamed/internal/cluster/consensus"
	"gamed/internal/shard"
)

// operator does what the runbook and the nodes' messages say, while faults go on. It knows which disks are gone, and otherwise only
// what the commands show. Its methods accept nil.
type operator struct {
	w        *world
	nextLook time.Duration
	patience time.Duration // how long it waits before it gives up a disk or a majority

	removing   []int // the slots of the nodes that it is decommissioning
	restarts   []int // the slots that a rolling restart has yet to stop
	restarting *node // the process that it has stopped last; nil: that node is back

	hadQuorumAt  time.Duration
	hasRecovered bool
	givenUp      []*node // processes that have exited because a recovery has left them out
}

// requestLife is how long a node remembers the name in "forget" or "decommission". A new node of that name should not start sooner.
const requestLife = 11 * time.Second

func (w *world) addOperator() {
	w.operator = &operator{w: w, patience: logUniform(w.rnd, 500*time.Millisecond, 8*time.Second)}
	w.actors = append(w.actors, w.operator.act)
}

func (o *operator) isBusy() bool {
	return o != nil && (len(o.removing)+len(o.restarts) > 0 || o.restarting != nil)
}

func (o *operator) isRemoving(n *node) bool { return o != nil && slices.Contains(o.removing, n.slot) }

func (o *operator) act() {
	w := o.w
	if w.now() < o.nextLook {
		return
	}

	o.nextLook = w.now() + logUniform(w.noise, 50*time.Millisecond, time.Second)
	for _, n := range o.givenUp {
		w.logf("> empty the directory of %s", n.id.Name)
		w.replaceDisk(w.slots[n.slot])
	}
	o.givenUp = nil
	w.updateExposure()
	o.removeLostMembers()
	o.removing = slices.DeleteFunc(o.removing, func(slot int) bool { return o.continueRemoval(w.slots[slot]) })
	o.continueRestart()
	o.recoverWithoutQuorum()
}

// submit gives a command to a running node that has the newest table, if there is one.
func (o *operator) submit(command string, ev consensus.Event) (isSubmitted bool) {
	table := o.w.newestTable()
	informed := slices.DeleteFunc(slices.Clone(o.w.slots), func(n *node) bool { return !n.runs() || n.machine.Table().Term != table.Term })
	if len(informed) > 0 {
		n := pick(o.w.noise, informed...)
		o.w.logf("> gamed %s, at %s", command, n.id.Name)
		o.w.faults[command] = faultCount{Asked: o.w.faults[command].Asked + 1, Happened: o.w.faults[command].Happened + 1}
		o.w.aimer.notice(command, n, nil)
		n.Submit(ev)
	}
	return len(informed) > 0
}

// removeLostMembers gives up the members whose data directories are gone.
func (o *operator) removeLostMembers() {
	w := o.w
	table := w.newestTable()
	for i := range table.Members {
		m := &table.Members[i]
		n := w.nodeNamed(m.Node.Name)
		d := w.disks[n.slot]
		if !w.cfg.HasDir || w.exists(m) || m.Presence == shard.Up || w.now() < d.lostAt+o.patience {
			continue
		}

		if prefersDecommission := d.lostAt/step%2 == 0; !prefersDecommission || !n.dead || m.IsLeaving() {
			o.submit("node forget", consensus.Forget{Name: m.Node.Name})
		} else if o.submit("node decommission", consensus.Decommission{Name: m.Node.Name}) {
			d.offUntil = max(d.offUntil, w.now()+requestLife)
		}
	}
}

// decommission begins to remove a running node.
func (o *operator) decommission(n *node) bool {
	if o == nil || o.isBusy() || !n.runs() || n.draining {
		return false
	}

	w := o.w
	members := w.newestTable().Members
	hasAllMembers := len(members) > 1 && !slices.ContainsFunc(members, func(m shard.Member) bool { return !w.exists(&m) })
	if !w.exposure.isNone() || !hasAllMembers {
		return false
	}

	if len(members) <= 3 && w.cfg.Copies == 0 {
		w.durableDisks = 1
	}
	w.exposure.add(n.slot)
	o.removing = append(o.removing, n.slot)
	return true
}

// continueRemoval switches the node off, and empties its directory, when "gamed node decommission" says so.
func (o *operator) continueRemoval(n *node) (isDone bool) {
	w := o.w
	w.exposure.isGeneral = true // a second removal may leave too few nodes
	table := w.newestTable()
	m := table.MemberByName(n.id.Name)
	switch {
	case m == nil:
	case m.Absence != shard.Decommissioned:
		o.submit("node decommission", consensus.Decommission{Name: n.id.Name})
		return false
	case !n.runs() || m.Node != n.id || n.machine.Table().Term != table.Term:
		return false
	case !n.isCordoned:
		n.isCordoned = true
		n.Submit(consensus.Drain{On: true})
		return false
	case m.Voter || holdsAny(table, m.ID) || !n.machine.Status().IsDrainComplete:
		return false
	}

	w.logf("> switch %s off", n.id.Name)
	w.replaceDisk(n)
	w.disks[n.slot].offUntil = w.now() + requestLife
	return true
}

func holdsAny(t *shard.Table, member shard.MemberID) bool {
	return slices.ContainsFunc(t.Assignments[:], func(a shard.Assignment) bool {
		return slices.ContainsFunc(a.Replicas, func(r shard.Replica) bool { return r.Member == member && r.IsHolder() })
	})
}

// setCopies changes --copies, by a rolling restart.
func (o *operator) setCopies(copies int) bool {
	if o == nil || o.isBusy() || !o.w.exposure.isNone() {
		return false
	}

	w := o.w
	if copies == w.cfg.Copies || copies >= len(w.slots) {
		return false
	}
	if copies == 1 {
		w.durableDisks = 1
	}
	w.cfg.Copies = copies
	o.restarts = w.noise.Perm(len(w.slots))
	return true
}

func (o *operator) continueRestart() {
	w := o.w
	if old := o.restarting; old != nil {
		n := w.slots[old.slot]
		w.restart(n)
		if n == old || !n.runs() || !n.machine.Table().HasReturned(n.id, true) {
			return
		}
		o.restarting = nil
	}

	if len(o.restarts) > 0 && len(w.stayingNodes()) > 1 && !w.slots[o.restarts[0]].isPaused() {
		o.restarting = w.slots[o.restarts[0]]
		o.restarts = o.restarts[1:]
		if !o.restarting.dead {
			w.logf("> restart %s", o.restarting.id.Name)
			o.restarting.beginShutdown(true)
		}
	}
}

// recoverWithoutQuorum runs "gamed cluster recover" when all nodes that still have a data directory run and are connected, and none has a
// majority.
func (o *operator) recoverWithoutQuorum() {
	w := o.w
	left := slices.DeleteFunc(slices.Clone(w.slots), func(n *node) bool { return w.disks[n.slot].log == nil })
	isMissing := func(n *node) bool { return !n.runs() || n.draining || !n.isLinkedToAll(left) }
	hasQuorum := func(n *node) bool { return n.runs() && n.machine.Status().HasQuorum }
	if !w.cfg.HasDir || w.tables == 0 || slices.ContainsFunc(left, isMissing) || slices.ContainsFunc(w.slots, hasQuorum) {
		o.hadQuorumAt = w.now()
		return
	}
	if w.now() < o.hadQuorumAt+2*time.Second+o.patience {
		return
	}

	table := w.newestTable()
	if len(slices.DeleteFunc(left, func(n *node) bool { return table.Member(w.disks[n.slot].raft.member) == nil })) == 1 {
		w.durableDisks = 1
	}
	o.hadQuorumAt = w.now()
	o.hasRecovered = true
	w.exposure.isGeneral = true
	o.submit("cluster recover", consensus.Recover{})
}

func (n *node) isLinkedToAll(nodes []*node) bool {
	return !slices.ContainsFunc(nodes, func(o *node) bool {
		e := n.ends[o.id]
		return o != n && (e == nil || !n.w.passes(n, o, e.link.via))
	})
}

// handleExit empties the directory of a node that a recovery has given up. It reports whether the exit was expected.
func (o *operator) handleExit(n *node, err error) bool {
	if o == nil || !o.hasRecovered || !errors.Is(err, consensus.ErrOtherCluster) {
		return false
	}
	o.givenUp = append(o.givenUp, n)
	return true
}
