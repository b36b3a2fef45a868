package consensus

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"go.etcd.io/raft/v3"

	"gamed/internal/shard"
	"gamed/internal/store"
)

// Every cluster begins with one voter, its founder. The other nodes join it as they would join later. Until --expect of them have, the
// cluster is forming: no partition has an owner. A blank node joins one cluster only, so two clusters cannot both get more than half of
// all nodes.
//
// A recovery is a founding too. It begins with the newest table of the nodes in reach, instead of an empty one.

const (
	settleDelay   = 250 * time.Millisecond // quiet time before a founding, if no number of nodes is expected
	searchTime    = 3 * time.Second        // how long a node looks for its cluster before it goes on alone
	strangerAfter = 3 * time.Second        // how long a node must have seen a larger cluster before it ends
	recoverFor    = time.Minute            // how long an operator's order to recover is valid
)

// entry is what a node needs on its way into a cluster.
type entry struct {
	changed       time.Duration   // when a link or a known node last changed
	wants         shard.ClusterID // see Report.Wants
	hasGivenWay   bool            // so it never founds a cluster alone again
	strangerSince time.Duration   // since when it seems to be in the wrong cluster; 0: it does not
	recoverUntil  time.Duration   // an operator has ordered a recovery
}

// meetClusters joins, founds, recovers or leaves a cluster.
func (m *Machine) meetClusters() {
	if m.saving != nil {
		return
	}
	if m.log == nil {
		m.seekCluster()
		return
	}

	m.judgeTwins()
	m.judgeForeign()
	if m.log != nil && m.joining == nil && m.mayRecover() {
		m.found()
	}
}

// seekCluster lets a blank node ask to join the best cluster in sight, or found one.
func (m *Machine) seekCluster() {
	var best *Report
	for _, p := range m.linked() {
		if r := p.report; r.Cluster != 0 && (best == nil || compareClusters(r, best) > 0) {
			best = r
		}
	}

	wants := shard.ClusterID(0)
	switch {
	case best == nil:
		if m.mayFound() {
			m.found()
		}
	case m.cfg.Imported != 0 && best.Imported != m.cfg.Imported:
		m.stop(fmt.Errorf("data directory: %w. An import makes a new cluster, so stop all nodes of the one that runs, "+
			"and empty their directories",
			ErrOtherCluster))
	case m.sharesDatabase(best.Cluster):
		wants = best.Cluster
	}

	if wants != m.entry.wants {
		m.entry.wants = wants
		m.joining = nil
		m.mustProbe = true
	}
}

// compareClusters returns a positive number if a node should rather be in the cluster of a than in that of b.
func compareClusters(a, b *Report) int {
	return cmp.Or(
		countOf(a.Stage == shard.Formed)-countOf(b.Stage == shard.Formed),
		countOf(a.Stage == shard.Alone)-countOf(b.Stage == shard.Alone),
		countOf(a.HasMajority)-countOf(b.HasMajority),
		cmp.Compare(a.Members, b.Members),
		cmp.Compare(a.Cluster, b.Cluster))
}

// logFor returns the log that a Raft message is for, or nil. A message of the cluster that this node wants to join begins a log. So does
// one of a cluster that was recovered from this node's own.
func (m *Machine) logFor(message *Message) *raftLog {
	switch {
	case m.log != nil && m.log.cluster == message.Cluster:
		return m.log
	case m.joining != nil && m.joining.cluster == message.Cluster:
		return m.joining
	}

	isWanted := m.log == nil && message.Cluster != 0 && message.Cluster == m.entry.wants
	isRecovered := m.log != nil && message.Parent == m.log.cluster && !m.hasMajority()
	if !isWanted && !isRecovered {
		return nil
	}

	log, err := newRaftLog(message.Cluster, message.Parent, m.member, raft.NewMemoryStorage())
	must(err)
	m.joining = log
	return log
}

// mayFound reports whether this blank node, which sees no cluster, should found one.
func (m *Machine) mayFound() bool {
	met := len(m.linked()) + 1
	hasSearched := m.now-m.started >= searchTime
	switch {
	case m.cfg.Store == store.InDatabase && !m.mayTakeClaim():
		return false
	case m.entry.recoverUntil > m.now:
		return true
	case m.entry.hasGivenWay && met == 1:
		return false
	case !m.cfg.Search && m.cfg.Expect <= 1:
		return true
	case !m.isFirstBlank():
		return false
	case m.cfg.Expect > 0:
		// With --expect 1 the node first looks for its cluster. Otherwise it would found a second one at each restart.
		isAgreed := met > 1 && m.isSettled()
		return met >= m.cfg.Expect && (isAgreed || hasSearched)
	}

	isCalm := met > 1 && m.now-m.entry.changed >= settleDelay
	return isCalm && (m.isSettled() || hasSearched)
}

// isSettled reports whether all nodes that gossip knows have reported. One of them may know a cluster.
func (m *Machine) isSettled() bool {
	for _, p := range m.peers {
		isNamesake := p.id.Name == m.cfg.Self.Name || slices.ContainsFunc(m.linked(), func(o *peer) bool { return o.id.Name == p.id.Name })
		if p.isSeen && p.state != left && !isNamesake {
			return false
		}
	}
	return true
}

// isFirstBlank reports whether this node comes before all linked ones: nodes with imported entities first, then by name.
func (m *Machine) isFirstBlank() bool {
	return !slices.ContainsFunc(m.linked(), func(p *peer) bool {
		return cmp.Or(countOf(m.cfg.Imported != 0)-countOf(p.report.Imported != 0), cmp.Compare(p.id.Name, m.cfg.Self.Name)) < 0
	})
}

// looksForOthers reports whether a restarted node that is its own majority should wait a moment. Its --join may lead to a cluster in which
// its data directory is a stranger.
func (m *Machine) looksForOthers() bool {
	if !m.cfg.Search || len(m.cfg.Log) == 0 || m.lease.hasServed {
		return false
	}
	return !m.hasKin() && m.now-m.started < searchTime
}

// whyBlank explains why this node is in no cluster.
func (m *Machine) whyBlank() string {
	met := len(m.linked()) + 1
	switch why := m.whyNoClaim(); {
	case m.entry.wants != 0:
		return fmt.Sprintf("waiting to be taken into cluster %s. That needs a majority of its voters; and if a partition in this node's "+
			"last data directory has no owner, it needs that directory, another holder, or gamed forget %s", m.entry.wants, m.cfg.Self.Name)
	case why != "":
		return why
	case m.cfg.Expect > 0:
		return fmt.Sprintf("forming: %d of %d expected nodes are meshed", met, m.cfg.Expect)
	case met > 1:
		return fmt.Sprintf("forming: agreeing on the first table with %d other nodes", met-1)
	}
	return "forming: no node named by --join was found yet, and this one founds no cluster alone"
}

// found founds a cluster, or recovers this node's own. With a database, it takes the claim first.
func (m *Machine) found() {
	if m.cfg.Store == store.InDatabase {
		m.takeClaim()
	} else {
		m.begin(shard.ClusterID(m.newID()), nil)
	}
}

// begin begins the log of a new cluster. terms are those of the partitions in the database, if there is one. The new cluster's terms are
// higher than all that any store knows, so nothing has to be cleared there.
func (m *Machine) begin(id shard.ClusterID, terms []uint64) {
	old := m.table
	d := m.newDraft()
	d.Cluster, d.Parent = id, old.Cluster
	d.Term = slices.Max(append([]uint64{old.Term, m.cfg.ImportedTerm}, terms...)) + 1

	if m.log == nil {
		d.foundCluster()
		m.notice(Founded, 0, "cluster %s is founded", id)
	} else {
		d.recoverCluster(terms)
		m.notice(Recovered, 0, "cluster %s goes on as %s with %d of %d members", old.Cluster, id, len(d.Members), len(old.Members))
	}

	m.log = foundLog(d.Seal(), m.member)
	m.joining = nil
	m.entry.wants = 0
	m.entry.recoverUntil = 0
	m.save(nil, true)
}

func (d *draft) foundCluster() {
	m := d.machine
	d.Stage = shard.Forming
	d.Imported = m.cfg.Imported
	d.Members = []shard.Member{{ID: m.member, Node: m.cfg.Self, Zone: m.cfg.Zone, Voter: true}}
	for p := 0; d.Imported != 0 && p < shard.Partitions; p++ {
		d.Assignments[p].Replicas = []shard.Replica{{Member: m.member, Role: shard.Copy, Cold: true}}
	}
}

// recoverCluster gives up all members that are not linked. The next table finds owners for their partitions (rule 3).
func (d *draft) recoverCluster(terms []uint64) {
	m := d.machine
	for _, member := range slices.Clone(d.Members) {
		if p := m.routeTo(member.ID); member.ID != m.member && (p == nil || p.report.Cluster != d.Parent) {
			d.remove(member.ID)
		}
	}

	d.take(m.cfg.Self, m.Report())
	for _, p := range m.linked() {
		if p.report.Cluster == d.Parent {
			d.take(p.id, p.report)
		}
	}

	for i := range d.Members {
		d.Members[i].Voter = d.Members[i].ID == m.member
	}

	for p := range d.Assignments {
		line := &d.Assignments[p]
		if p < len(terms) && terms[p] > line.Term { // an owner has gone on without these holders
			line.Replicas = nil
		}
		line.Term, line.OwnerTerm = d.Term, d.Term
	}
}

// apply passes an operator's order to the node that has to recover.
func (Recover) apply(m *Machine) {
	if p := m.bestSurvivor(); p != nil && m.log != nil {
		m.out = append(m.out, Send{p.id, Message{Recover: true}})
	} else {
		m.entry.recoverUntil = m.now + recoverFor
	}
}

// bestSurvivor returns the linked node of this cluster with the newest table, or nil if that is this node.
func (m *Machine) bestSurvivor() (best *peer) {
	table := m.table.Term
	name := m.cfg.Self.Name
	for _, p := range m.linked() {
		if r := p.report; r.Cluster == m.table.Cluster && cmp.Or(cmp.Compare(r.Table, table), cmp.Compare(name, p.id.Name)) > 0 {
			best = p
			table = r.Table
			name = p.id.Name
		}
	}
	return best
}

// canGoOn reports whether the cluster has a majority, by the newest table in reach. A node that is behind may be linked with most voters of
// its old table, but they will never elect it.
func (m *Machine) canGoOn() bool {
	if p := m.bestSurvivor(); p != nil && p.report.Table > m.table.Term {
		return p.report.HasMajority
	}
	return m.hasMajority()
}

// mayRecover reports whether this node should found a cluster in place of its own. Without data directories that happens by itself, when
// the majority is gone for good: every member is linked, or has been replaced by a blank process.
func (m *Machine) mayRecover() bool {
	goesOn := func(p *peer) bool {
		return m.knows(p, m.table.Term) && p.report.HasMajority || p.report.Parent == m.table.Cluster
	}
	if m.canGoOn() || slices.ContainsFunc(m.linked(), goesOn) {
		m.entry.recoverUntil = 0
		return false
	}
	if m.entry.recoverUntil > m.now {
		return true
	}
	if m.cfg.HasDir || m.bestSurvivor() != nil || m.now-m.entry.changed < settleDelay {
		return false
	}

	return !slices.ContainsFunc(m.table.Members, func(member shard.Member) bool {
		isAccounted := func(p *peer) bool {
			return p.id.Name == member.Node.Name && (p.report.Cluster == 0 || p.report.Cluster == m.table.Cluster)
		}
		return member.Node.Name != m.cfg.Self.Name && !slices.ContainsFunc(m.linked(), isAccounted)
	})
}

// isForeign reports whether a node is in another cluster than this one, and will stay there.
func (m *Machine) isForeign(r *Report) bool {
	isAdopting := m.joining != nil && m.joining.cluster == r.Cluster
	areFormed := m.table.Cluster != 0 && r.Cluster != 0
	return areFormed && !m.isKin(r) && !isAdopting
}

// judgeForeign decides what happens when two clusters with one name meet. They never merge (rule 7). A node that has nothing to lose
// becomes blank. One with a store ends if it is clearly the stranger. Otherwise both go on, and report each other.
func (m *Machine) judgeForeign() {
	own := m.Report()
	isStranger := false
	for _, p := range m.linked() {
		other := p.report
		if !m.isForeign(other) {
			continue
		}
		if m.givesWay(own, other) {
			m.becomeBlank(p)
			return
		}
		isStranger = isStranger || m.isStrangerTo(own, other)
		if isStranger && m.entry.strangerSince != 0 && m.now-m.entry.strangerSince > strangerAfter {
			m.stop(fmt.Errorf("this node's state: %w (id %s) than node %s (id %s). If that one has your players' state, "+
				"start this node with an empty data directory", ErrOtherCluster, own.Cluster, p.id.Name, other.Cluster))
			return
		}
	}

	if !isStranger || m.cfg.Store == store.InMemory {
		m.entry.strangerSince = 0
	} else if m.entry.strangerSince == 0 {
		m.entry.strangerSince = m.now + 1 // plus one, because 0 means never
	}
}

// isStrangerTo reports whether this node is clearly in the wrong one of two clusters.
func (m *Machine) isStrangerTo(own, other *Report) bool {
	switch {
	case other.Cluster == own.Parent || !other.HasMajority:
		return false
	case other.Parent == own.Cluster: // a recovery has given this node up, even if it is the only voter of its old table
		return !own.HasMajority || !m.lease.hasServed || !m.hasKin()
	case own.HasMajority && (own.Members > 1 || own.Started < other.Started): // a disk that turns up must not end a node that was serving
		return false
	}

	isLarger := other.Members > 1 && other.Members >= own.Members
	isNewcomer := own.Stage == shard.Alone && other.Stage == shard.Formed // it has never had a second node, and the other one has
	return isLarger || isNewcomer
}

// judgeTwins ends a starting node whose data directory is a copy of a running node's, as after cloning a machine. Both would be the same
// member, with the same vote.
func (m *Machine) judgeTwins() {
	for _, p := range m.linked() {
		if m.isTwin(p) && !m.lease.hasServed {
			m.stop(fmt.Errorf("the data directory is a copy of that of node %s, which runs: start a new node with an empty one", p.id.Name))
			return
		}
	}
}

func (m *Machine) isTwin(p *peer) bool {
	return p.report.Member == m.member && p.id.Name != m.cfg.Self.Name
}

func (m *Machine) givesWay(own, other *Report) bool {
	switch {
	case own.Stage == shard.Forming:
		return other.Stage != shard.Forming || other.Cluster > own.Cluster
	case m.cfg.Store != store.InMemory || other.Stage == shard.Forming:
		return false
	case own.Stage == shard.Alone:
		return other.Stage == shard.Formed || cmp.Or(cmp.Compare(own.Started, other.Started), cmp.Compare(own.Cluster, other.Cluster)) > 0
	}

	// After a recovery this node may be one of those that go on, and get the first message of their log in a moment.
	mayBeAdopted := other.Parent == own.Cluster && m.now-m.entry.changed < strangerAfter
	isOtherServing := other.HasMajority && other.Stage == shard.Formed
	return !own.HasMajority && isOtherServing && !mayBeAdopted
}

func (m *Machine) becomeBlank(because *peer) {
	m.notice(GaveWay, 0, "this node leaves cluster %s, drops its state, and joins the cluster of %s", m.table.Cluster, because.id.Name)
	m.log = nil
	m.joining = nil
	m.table = shard.Initial()
	m.applied = 0
	m.member = shard.MemberID(m.newID())
	m.filled = Filled{}
	m.mustProbe = true
	m.entry = entry{changed: m.now, hasGivenWay: true}
	m.dropBacking()
}
