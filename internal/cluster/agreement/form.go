package agreement

import (
	"fmt"
	"slices"

	"gamed/internal/shard"
)

// coordinates reports whether this node has to make the next table.
func (m *Machine) coordinates() bool {
	if m.table.Term == 0 {
		return m.mayForm()
	}
	for _, id := range m.table.Nodes {
		if id == m.self {
			return true
		}
		if !m.gone(id) {
			return false
		}
	}
	// This node is not in the table, and no node of the table can come back. So there is nothing that this node could contradict.
	for _, id := range m.table.Nodes {
		if !m.surely(id) {
			return false
		}
	}
	return (!m.cfg.Quorum || m.majority(m.table.Nodes, m.inReach)) && m.lowest()
}

// mayForm reports whether this node may make the first table.
func (m *Machine) mayForm() bool {
	names := map[string]bool{} // the link to an earlier life of a node may still look alive
	reported, settled := true, m.now-m.changed >= settleDelay
	for _, p := range m.peers {
		switch {
		case p.linked && !p.left && p.founding: // it belongs to another cluster that is being founded
		case p.linked && !p.left:
			names[p.id.Name] = true
			if p.position.Term > 0 {
				return false // a table exists: this node has to fetch it, or to be taken into it
			}
			reported = reported && p.reported
		case p.seen && !p.left:
			settled = false
		}
	}
	linked, late := len(names), m.now-m.started >= aloneDelay
	switch {
	case m.cfg.Expect > 0:
		// With --expect 1 the node first looks for an existing cluster. Otherwise a node that restarts would found a second one
		// beside it.
		return reported && linked+1 >= m.cfg.Expect && m.lowest() && (linked > 0 || !m.cfg.Search || late)
	case m.cfg.Quorum: // without an expected number there is no majority: this node can only join
		return false
	case !m.cfg.Search:
		return m.lowest()
	case linked == 0: // a node that was told to join others never founds a cluster alone: the address may be wrong
		return false
	}
	return reported && (settled || late) && m.lowest()
}

// lowest reports whether this node has the lowest name of all nodes that are linked.
func (m *Machine) lowest() bool {
	for _, p := range m.peers {
		if p.linked && !p.left && !(m.table.Term == 0 && p.founding) && p.id.Name < m.self.Name {
			return false
		}
	}
	return true
}

// Waiting explains why this node does not serve yet. It returns "" when the node is in the table and, under quorum, reaches a majority of
// it.
func (m *Machine) Waiting() string {
	linked := 0
	for _, p := range m.peers {
		if p.linked && !p.left {
			linked++
		}
	}
	switch {
	case m.leaving:
		return "leaving the cluster"
	case m.founding():
		return fmt.Sprintf("forming: %d nodes agree on the first table", len(m.table.Nodes))
	case m.table.Term == 0 && m.cfg.Expect > 0:
		return fmt.Sprintf("forming: %d of %d expected nodes are meshed", linked+1, m.cfg.Expect)
	case m.table.Term == 0 && linked > 0:
		return fmt.Sprintf("forming: agreeing on the first table with %d other nodes", linked)
	case m.table.Term == 0 && m.cfg.Quorum:
		return "forming: looking for a cluster to join; with policy quorum and without --expect this node forms none"
	case m.table.Term == 0:
		return "forming: no node named by --join was found yet, and this one founds no cluster alone"
	case !m.Member():
		return fmt.Sprintf("waiting to be taken into the table of %s, term %d", m.table.Coordinator, m.table.Term)
	case m.cfg.Quorum && m.lease.told <= m.now && !m.lease.suspect && m.Minority():
		return fmt.Sprintf("no quorum: no majority of the table's %d nodes answers", len(m.table.Nodes))
	case m.cfg.Quorum && m.lease.told <= m.now && !m.lease.suspect:
		return "taking over: the lease of a missing node may not have ended yet"
	}
	return ""
}

// Minority reports whether, under quorum, this node cannot reach a majority, or the majority has continued without it. A node that only
// waits until another node's lease has ended is not in the minority.
func (m *Machine) Minority() bool {
	return m.cfg.Quorum && m.table.Term > 0 && (!m.Member() || m.overtaken() || m.backing()+quorumLease <= m.now)
}

// majority reports whether more than half of the nodes count. It is also true when all nodes that do not count are accounted for: see
// accounted.
func (m *Machine) majority(nodes []shard.NodeID, counts func(shard.NodeID, *peer) bool) bool {
	n, lost := 0, 0
	for _, id := range nodes {
		switch {
		case counts(id, m.peers[id]):
			n++
		case !m.accounted(id):
			lost++
		}
	}
	return 2*n > len(nodes) || lost == 0
}

// inReach reports whether a node counts for the majority that may make a table. Another life of the node does not count: it does not know
// what the earlier one agreed to. A node with a newer table does not count either, because it has agreed to that table.
func (m *Machine) inReach(id shard.NodeID, p *peer) bool {
	return id == m.self || p != nil && p.linked && !p.left && !p.position.newer(PositionOf(m.table))
}

// outvoted reports whether a majority may have continued without this node, with a table that this node knows but is not in. That is
// impossible if all members of that table are accounted for.
func (m *Machine) outvoted() bool {
	return m.overtaken() && slices.ContainsFunc(m.ahead.Nodes, func(id shard.NodeID) bool { return !m.accounted(id) })
}

// accounted reports whether a node can surely not act any more: it said goodbye, another life of it is linked, or an operator gave it up. A
// port that refuses connections is not enough, because a firewall can refuse them, too.
func (m *Machine) accounted(id shard.NodeID) bool {
	p := m.peers[id]
	if _, ok := m.forgotten[id]; ok || p != nil && p.left {
		return true
	}
	return (p == nil || !p.linked) && m.restarted(id) || id.Name == m.self.Name && id != m.self
}

func (m *Machine) linkedName(name string) bool {
	for id, p := range m.peers {
		if id.Name == name && p.linked && !p.left {
			return true
		}
	}
	return false
}
