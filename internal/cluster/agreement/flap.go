package agreement

import "gamed/internal/shard"

// returned records that a node came back into our table.
func (m *Machine) returned(p *peer) {
	p.flaps = p.again && m.now-p.readmitted < flapFor
	p.readmitted, p.again = m.now, true
}

// restless reports whether a member comes and goes. Then tables only repair, and move nothing for balance, until all members have stayed
// for a while. There are two exceptions: once in flapFor the partitions are balanced nevertheless, so that one bad link does not keep a new
// node idle for ever; and a node that drains does not have to wait.
func (m *Machine) restless(members []shard.NodeID) bool {
	if m.now-m.balanced >= flapFor {
		return false
	}
	found := false
	for _, id := range members {
		if m.isDraining(id) {
			return false
		}
		p := m.peers[id]
		switch {
		case p == nil || !p.again:
		case m.table.Has(id):
			found = found || p.flaps && m.now-p.readmitted < flapHold
		default:
			found = found || m.now-p.readmitted < flapFor
		}
	}
	return found
}
