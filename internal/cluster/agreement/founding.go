package agreement

import (
	"slices"

	"gamed/internal/shard"
)

// Under quorum a cluster is founded in two steps, so that no node counts for two clusters.
//
//   - The node that may make the first table makes a founding table. It lists the nodes that would form the cluster. A node agrees by
//     installing the founding table here; the shell does not hear of it. One life of a node agrees to one founding table at a time, and
//     never to one of a term that it agreed to before.
//   - When a node of the founding table has seen that all have agreed, it puts the first real table to the vote, as the successor of the
//     founding one.
//
// If a node has not agreed within foundMax, or is gone, the majority votes that nothing comes of the founding table. Both are votes on the
// same successor, so only one of them can ever be committed. A node that was silent in the meantime finds out which one it was.
//
// Two founding tables that share a node cannot both have the agreement of all their nodes. If one has it, and expects a majority of all
// nodes that exist, no second cluster can be founded.

// founds reports whether a table is a founding table.
func (m *Machine) founds(t *shard.Table) bool {
	return m.cfg.Quorum && t.Term > 0 && len(t.History) == 0
}

// founding reports whether this node has agreed to found a cluster and is not in any cluster yet.
func (m *Machine) founding() bool { return m.founds(m.table) }

// agree accepts a founding table, unless this node has agreed to another one or already has a table.
func (m *Machine) agree(t *shard.Table) {
	if m.table.Term > 0 || !t.Has(m.self) || t.Term <= m.cfg.MinTerm {
		return
	}
	m.found(t)
	m.cfg.MinTerm, m.probe = t.Term, true
}

// found adopts t, which is a founding table or the empty one.
func (m *Machine) found(t *shard.Table) {
	m.table, m.installed, m.pending, m.vote = t, m.now, pending{}, vote{}
}

// disband goes back to having no table: nothing came of the founding table. Other nodes notice it by the term in this node's reports, up to
// which it does not agree again.
func (m *Machine) disband() {
	m.found(shard.Empty())
	m.changed, m.probe = m.now, true
}

// stillborn reports whether nothing can come of the founding table: one of its nodes has not agreed and never will, or knows that it has
// failed.
func (m *Machine) stillborn() bool {
	return slices.ContainsFunc(m.table.Nodes, func(id shard.NodeID) bool {
		p := m.peers[id]
		if p == nil || !p.linked || !p.reported || p.position.Hash == m.table.Hash {
			return false
		}
		if p.position.Term > 0 && !p.founding && !p.belongs { // the peer knows a table that leaves it out, so that table cannot come from this founding table
			return true
		}
		return p.founding && p.position.Term >= m.table.Term || p.position.Term == 0 && p.vote.Promised.Round >= m.table.Term
	})
}

// decideFounding votes on the result of the founding table.
func (m *Machine) decideFounding() {
	if !m.majority(m.table.Nodes, m.inReach) || m.undecided() {
		return
	}
	all := !slices.ContainsFunc(m.table.Nodes, func(id shard.NodeID) bool {
		p := m.peers[id]
		return id != m.self && (p == nil || !p.linked || !p.reported || p.position.Hash != m.table.Hash)
	})
	switch {
	case all && m.wanted(m.table.Nodes) == nil:
	case all:
		m.bring(m.plan(m.table.Nodes, nil, m.nextTerm(), true), "")
	case m.now-m.installed < foundMax && !m.bereft(), !m.lead():
	default:
		m.accept(m.vote.Promised, nothing(m.table))
		m.count()
	}
}

// nothing returns the successor of a founding table that says that nothing came of it. All nodes compute the same one, so it need not be
// sent.
func nothing(founding *shard.Table) *shard.Table {
	t := shard.Empty()
	t.Term, t.History = founding.Term+1, []uint64{founding.Hash}
	return t.Seal()
}
