package consensus

import (
	"slices"
	"time"

	"gamed/internal/cluster/health"
	"gamed/internal/shard"
	"gamed/internal/store"
)

// This file connects rule 10 to the table. Package health decides which member is ailing.

// transferInterval is the least time between two attempts to transfer leadership. Raft drops proposals during an attempt.
const transferInterval = 5 * time.Second

type healthState struct {
	isStoreBehind bool
	samples       []time.Duration // of the last health.Window: the ticks in which the store was behind
	slowPeers     []health.Observation

	detector       health.Detector // used while this node is the leader
	nextTransferAt time.Duration
}

func (ev StoreHealth) apply(m *Machine) { m.health.isStoreBehind = ev.IsBehind }
func (ev PeerHealth) apply(m *Machine)  { m.health.slowPeers = ev.SlowPeers }

func (m *Machine) sampleStoreHealth() {
	h := &m.health
	for len(h.samples) > 0 && m.now-h.samples[0] > health.Window {
		h.samples = h.samples[1:]
	}

	tick := m.now.Truncate(raftTickInterval)
	isSampled := len(h.samples) > 0 && h.samples[len(h.samples)-1] == tick
	if !isSampled && (h.isStoreBehind || m.isLogSaveStuck()) {
		h.samples = append(h.samples, tick)
	}
}

// storeBehind returns Report.StoreBehind.
func (h *healthState) storeBehind() int {
	return len(h.samples) * 100 / int(health.Window/raftTickInterval)
}

func (r *Report) health() health.Report {
	return health.Report{StoreBehind: r.StoreBehind, SlowPeers: r.SlowPeers}
}

// healthView includes the reports of members that lag behind the table: a slow disk is slow with tables too.
func (m *Machine) healthView(t *shard.Table) health.View {
	reports := map[shard.MemberID]health.Report{m.member: {StoreBehind: m.health.storeBehind(), SlowPeers: m.health.slowPeers}}
	for _, p := range m.linkedPeers() {
		if member := t.MemberOf(p.id); member != nil && p.report.Cluster == t.Cluster {
			reports[member.ID] = p.report.health()
		}
	}
	return health.View{Members: t.Members, Reports: reports}
}

// describeSlowMembers returns Status.Slow.
func (m *Machine) describeSlowMembers() map[string]string {
	hasSymptoms := func(p *peer) bool { return p.report.StoreBehind > 0 || len(p.report.SlowPeers) > 0 }
	if len(m.health.samples) == 0 && len(m.health.slowPeers) == 0 && !slices.ContainsFunc(m.linkedPeers(), hasSymptoms) {
		return nil // the usual case, and Status is called often
	}

	view := m.healthView(m.table)
	slow := map[string]string{}
	for i := range view.Members {
		if evidence := view.Evidence(&view.Members[i]); evidence != "" {
			slow[view.Members[i].Node.Name] = evidence
		}
	}
	return slow
}

func (d *tableDraft) planHealth() {
	m := d.machine
	d.health = m.healthView(d.Table)
	for _, change := range m.health.detector.Step(m.now, d.health) {
		d.addNotice(Ailing, change)
	}
}

// transferLeadership lets another voter lead if the draft marks this node as ailing. Moving its partitions takes several tables, and each
// would wait for the slow leader. It reports whether a transfer is in progress.
func (d *tableDraft) transferLeadership() bool {
	m := d.machine
	if self := d.Member(m.member); self != nil && self.IsAiling && m.now >= m.health.nextTransferAt {
		for _, other := range d.Members {
			if other.IsAvailable() && m.log.isVoter(other.ID) && d.memberHasTable(other.ID, m.table.Term) {
				m.health.nextTransferAt = m.now + transferInterval
				m.log.node.TransferLeader(uint64(other.ID))
				break
			}
		}
	}
	return m.log.node.BasicStatus().LeadTransferee != 0
}

// hasFailingDisk reports whether a member would block durable calls as a copy.
func (d *tableDraft) hasFailingDisk(id shard.MemberID) bool {
	return d.machine.cfg.Store == store.InFiles && !d.health.Reports[id].HasHealthyStore()
}

// isTooSlowForTables reports whether a silent member has to stay out. The table that takes it in would reach its disk too late, the next
// one would take it out again, and each time its players would lose their rooms.
func (d *tableDraft) isTooSlowForTables(p *peer) bool {
	member := d.MemberOf(p.id)
	isOut := member != nil && member.IsAiling && member.Presence != shard.Up
	return isOut && !p.report.health().HasHealthyStore()
}
