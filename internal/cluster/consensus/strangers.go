package consensus

import (
	"slices"
	"time"

	"gamed/internal/shard"
)

const (
	strangerTTL  = 6 * time.Second // a node of another cluster is seen again within this time, if an address still leads to it
	maxStrangers = 16
)

// stranger is a node of another cluster that has the same cluster name as this one.
type stranger struct {
	id     shard.NodeID
	report *Report
	seenAt time.Duration

	// isAccidental means that nothing suggests that this node should be in the stranger's cluster. It may only have inherited an address
	// that was used there.
	isAccidental bool
}

func (ev StrangerSeen) apply(m *Machine) {
	known := slices.DeleteFunc(m.join.strangers, func(s stranger) bool { return s.id == ev.ID || m.now-s.seenAt > strangerTTL })
	if len(known) < maxStrangers {
		known = append(known, stranger{id: ev.ID, report: ev.Report, seenAt: m.now})
	}
	m.join.strangers = known
}

func (SeedIsStranger) apply(m *Machine) { m.join.seedIsStrangerUntil = m.now + strangerTTL }

func (ev VersionConflict) apply(m *Machine) { m.versionConflict = ev.Text }

// listStrangers returns the nodes of other clusters that were seen lately. Such a node can have a link to this one only if they connected
// before one of the two clusters was formed, or if a recovery has separated them.
func (m *Machine) listStrangers() (strangers []stranger) {
	for _, p := range m.linkedPeers() {
		if m.isPeerInOtherCluster(p.report) {
			strangers = append(strangers, stranger{id: p.id, report: p.report})
		}
	}

	for _, s := range m.join.strangers {
		if m.now-s.seenAt <= strangerTTL && m.isPeerInOtherCluster(s.report) {
			s.isAccidental = m.cfg.HasSeeds && m.now > m.join.seedIsStrangerUntil
			strangers = append(strangers, s)
		}
	}
	return strangers
}
