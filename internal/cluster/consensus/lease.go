package consensus

import (
	"fmt"
	"slices"
	"time"

	"gamed/internal/shard"
	"gamed/internal/store"
)

// A lease keeps a replaced owner from answering reads. Changes do not need it: the copies refuse them (rule 2).
//
// A node may act for leaseTime after it sent a heartbeat that most voters have answered. The leader takes a silent member out only when
// most voters have not heard it for as long. The two majorities share a voter, so the lease has ended by then.
const (
	leaseTime  = 3 * time.Second
	leaseGrain = 100 * time.Millisecond // the shell is told of a longer lease only if it is longer by at least this
	// settleTime is how old a link must be before its answers begin a lease. A table that takes this node out may be on its way.
	settleTime  = 300 * time.Millisecond
	cutOffAfter = 500 * time.Millisecond // without a majority; a link that was reset is back sooner
)

type lease struct {
	told       time.Duration // the end of the lease that the shell knows
	resumed    time.Duration // when the last pause ended; 0: there was none
	apartSince time.Duration // since when no majority is linked; 0: one is
	probed     time.Duration
	hasServed  bool
}

// answer is an answer to a heartbeat from a voter that had a newer table. It counts when this node has that table too.
type answer struct {
	sent  time.Duration
	table uint64
}

func (m *Machine) answered(p *peer, sent time.Duration) {
	// A process that has never served cannot have been replaced.
	isSettled := sent >= p.since+settleTime || m.lease.told > m.now || !m.lease.hasServed
	isValid := sent > p.backed && sent <= m.now && p.report.Cluster == m.table.Cluster
	mayReplace := p.answer.sent == 0 || p.report.Table <= m.table.Term
	if isValid && isSettled && mayReplace {
		p.answer = answer{sent, p.report.Table}
	}
}

func (m *Machine) dropBacking() {
	for _, p := range m.peers {
		p.backed = 0
		p.answer = answer{}
	}
}

// backedUntil returns the end of the lease that the voters have given.
func (m *Machine) backedUntil() time.Duration {
	until := m.now + leaseTime
	for _, voters := range m.log.voterSets() {
		var ends []time.Duration
		for _, id := range voters {
			ends = append(ends, m.backedBy(shard.MemberID(id)))
		}
		slices.Sort(ends)
		until = min(until, ends[(len(ends)-1)/2])
	}
	return until
}

func (m *Machine) backedBy(id shard.MemberID) (until time.Duration) {
	if id == m.member {
		return m.now + leaseTime
	}

	member := m.table.Member(id)
	p := m.routeTo(id)
	if p == nil && member != nil {
		p = m.peers[member.Node]
	}
	if p == nil {
		return 0
	}
	if p.answer.sent != 0 && p.answer.table <= m.table.Term {
		p.backed = p.answer.sent
		p.answer = answer{}
	}
	if p.backed == 0 {
		return 0
	}
	return p.backed + leaseTime
}

// isUp reports whether the table lists this process, and has given out the partitions.
func (m *Machine) isUp() bool {
	return m.log != nil && m.table.Has(m.cfg.Self) && m.table.Stage != shard.Forming
}

// tellLease tells the shell how long the lease is after this step.
func (m *Machine) tellLease() {
	l := &m.lease
	var until time.Duration
	switch {
	case m.leaving, !m.isUp(), m.entry.strangerSince != 0, m.doubtsClaim():
	case m.serving.IsCutOff:
		until = m.now + MaxGap
	default:
		until = m.backedUntil()
		if until <= m.now && m.now-l.probed >= tickEvery && l.apartSince == 0 { // it need not wait for the next heartbeat
			l.probed = m.now
			m.mustProbe = true
		}
	}

	if until <= m.now {
		until = 0
	}

	switch {
	case until < l.told: // must come before the Install of the table that ends the lease
		m.out = slices.Insert(m.out, 0, Action(Lease{until}))
	case until >= l.told+leaseGrain:
		m.out = append(m.out, Lease{until})
		l.hasServed = true
	default:
		return
	}
	l.told = until
}

// serve gives the shell the table by which it should serve: the agreed one, or that of a node which is cut off.
func (m *Machine) serve() {
	l := &m.lease
	if m.hasMajority() {
		l.apartSince = 0
	} else if l.apartSince == 0 {
		l.apartSince = m.now + 1 // plus one, because 0 means never
	}

	next := m.table
	switch {
	case next.Stage == shard.Forming:
		next = shard.Initial()
	case m.isCutOff():
		reached := []shard.NodeID{m.cfg.Self}
		for _, p := range m.linked() {
			if p.report.Cluster == next.Cluster && !p.report.HasMajority && next.Has(p.id) {
				reached = append(reached, p.id)
			}
		}
		isSame := m.serving.Term == next.Term && len(reached) == len(m.serving.Nodes)
		if m.serving.IsCutOff && isSame && !slices.ContainsFunc(reached, func(id shard.NodeID) bool { return !m.serving.Has(id) }) {
			return
		}
		next = next.CutOff(reached)
	}

	if next != m.serving {
		m.serving = next
		m.mustProbe = true
		m.out = append(m.out, Install{next})
	}
}

func (m *Machine) isCutOff() bool {
	l := &m.lease
	isApart := l.apartSince != 0 && m.now-l.apartSince >= cutOffAfter
	if !m.cfg.PlaysOn || !isApart || !m.isUp() {
		return false
	}
	isAwake := l.resumed == 0 || m.now-l.resumed >= leaseTime // after a pause the links need time to come back
	return m.serving.IsCutOff || isAwake && m.backedUntil() <= m.now
}

// Status says how this node stands in its cluster.
type Status struct {
	Waiting    string // why it does not serve; "": it does
	Leader     string // the name of Raft's leader; "": there is none, as far as this node knows
	HasServed  bool
	CanGoOn    bool // so is the node with the newest table in reach: there is nothing to recover
	IsMinority bool // it was in a cluster, and serves nothing because no majority is in reach
	IsRelieved bool // it drains, and may stop now
	IsLeft     bool // it has done everything that Leave asks for

	Kin      []shard.NodeID // the linked nodes of its cluster
	Foreign  []shard.NodeID // the linked nodes of other clusters with the same name
	Problems []string       // for operators
}

// Status returns how this node stands in its cluster.
func (m *Machine) Status() Status {
	s := Status{Waiting: m.waiting(), HasServed: m.lease.hasServed, IsRelieved: m.isRelieved(),
		CanGoOn: m.canGoOn(), IsLeft: m.leaving && !m.mustRelease()}
	if leader := m.table.Member(m.leader()); leader != nil {
		s.Leader = leader.Node.Name
	}

	s.IsMinority = m.log != nil && m.lease.apartSince != 0 && m.lease.told <= m.now
	for _, p := range m.linked() {
		switch r := p.report; {
		case m.isForeign(r):
			s.Foreign = append(s.Foreign, p.id)
			s.Problems = append(s.Problems, fmt.Sprintf("node %s belongs to another cluster named %q (id %s, here %s). Find out which of the "+
				"two has your players' state; stop the nodes of the other one, and start them with --join and empty data directories",
				p.id.Name, m.cfg.Name, r.Cluster, m.table.Cluster))
		case m.isTwin(p):
			s.Problems = append(s.Problems, fmt.Sprintf("node %s runs on a copy of this node's data directory: stop one of the two", p.id.Name))
		case r.Cluster == m.table.Cluster:
			s.Kin = append(s.Kin, p.id)
		}
	}

	if m.isSaveStuck() {
		s.Problems = append(s.Problems, "the table cannot be written to the data directory")
	}
	return s
}

func (m *Machine) waiting() string {
	switch t := m.table; {
	case m.leaving:
		return "leaving the cluster"
	case m.log == nil || t.Term == 0:
		return m.whyBlank()
	case m.entry.strangerSince != 0:
		return "a larger cluster has the same name, so the data directory or the database may belong to another cluster"
	case t.Stage == shard.Forming:
		return fmt.Sprintf("forming: %d of %d expected nodes have joined", len(t.Nodes), max(m.cfg.Expect, len(t.Nodes)))
	case m.lease.told > m.now:
		return ""
	case !m.hasMajority():
		return m.whyNoMajority()
	case m.doubtsClaim():
		return "the database may belong to another cluster"
	case !m.isUp():
		return fmt.Sprintf("waiting to be taken into the table, which has number %d here", t.Term)
	}
	return "waiting for the voters to renew the lease"
}

func (m *Machine) whyNoMajority() string {
	var missing []string
	for _, voter := range m.table.Voters() {
		if !m.isLinked(voter.ID) {
			missing = append(missing, voter.Node.Name)
		}
	}
	return fmt.Sprintf("no majority: of %d voters, %v cannot be reached. Start them; if they are lost for good, see gamed recover",
		len(m.table.Voters()), missing)
}

// isRelieved reports whether this node, which drains, may stop. It must have no vote and no partition, and the others must know that.
// Without a majority nothing can move, so there is no use in waiting if a store keeps the state.
func (m *Machine) isRelieved() bool {
	self := m.table.Member(m.member)
	switch {
	case !m.draining:
		return false
	case self == nil:
		return true
	case m.lease.apartSince != 0:
		return m.cfg.Store != store.InMemory && m.now-m.lease.apartSince > leaseTime
	case !self.Draining || m.log.isVoter(m.member) || holdsAny(m.table, m.member):
		return false
	}

	return !slices.ContainsFunc(m.linked(), func(p *peer) bool {
		return p.report.Cluster == m.table.Cluster && m.log.isVoter(p.report.Member) && p.report.Applied < m.applied
	})
}

// holdsAny reports whether a member is a holder of any partition.
func holdsAny(t *shard.Table, id shard.MemberID) bool {
	return slices.ContainsFunc(t.Assignments[:], func(l shard.Assignment) bool {
		return slices.ContainsFunc(l.Replicas, func(s shard.Replica) bool { return s.Member == id && s.IsHolder() })
	})
}
