package consensus

import (
	"slices"
	"time"

	"gamed/internal/cluster/health"
	"gamed/internal/shard"
	"gamed/internal/store"
)

// This file applies rule 10 to the partition table: a slow node loses its partitions. Package health decides which member is unhealthy
// (running, but much too slow).

// transferInterval is the least time between two attempts to transfer leadership. Raft drops proposals during an attempt.
const transferInterval = 5 * time.Second

type healthState struct {
	condition store.Condition
	behind    tickWindow // the store was slow or failing
	failed    tickWindow // the store was failing
	peers     PeerHealth

	detector       health.Detector // used while this node is the leader
	nextTransferAt time.Duration
}

func (ev StoreHealth) apply(m *Machine) { m.health.condition = ev.Condition }
func (ev PeerHealth) apply(m *Machine)  { m.health.peers = ev }

func (m *Machine) sampleStoreHealth() {
	h := &m.health
	h.behind.sample(m.now, h.condition != store.Healthy || m.isLogSaveStuck())

	isHanging := h.condition == store.TimingOut && !m.areMostPeersOverloaded() // in an overload, a healthy store times out too
	h.failed.sample(m.now, h.condition == store.Failing || isHanging)
}

func (m *Machine) areMostPeersOverloaded() bool {
	peers := m.linkedPeers()
	overloaded := 0
	for _, p := range peers {
		overloaded += boolToInt(p.report.IsOverloaded)
	}
	return 2*overloaded > len(peers)
}

// tickWindow holds the ticks of the last health.Window in which a condition was true.
type tickWindow struct{ ticks []time.Duration }

func (w *tickWindow) sample(now time.Duration, isTrue bool) {
	for len(w.ticks) > 0 && now-w.ticks[0] > health.Window {
		w.ticks = w.ticks[1:]
	}

	tick := now.Truncate(raftTickInterval)
	if isSampled := len(w.ticks) > 0 && w.ticks[len(w.ticks)-1] == tick; isTrue && !isSampled {
		w.ticks = append(w.ticks, tick)
	}
}

func (w *tickWindow) percent() int { return len(w.ticks) * 100 / int(health.Window/raftTickInterval) }

func (r *Report) health() health.Report {
	return health.Report{StoreBehind: r.StoreBehind, StoreFailed: r.StoreFailed, SlowPeers: r.SlowPeers, IsOverloaded: r.IsOverloaded}
}

// healthView gathers the members' health reports. It includes members that have not persisted the latest partition table yet, because a
// slow disk, which the reports should reveal, also delays that.
func (m *Machine) healthView(t *shard.Table) health.View {
	own := health.Report{StoreBehind: m.health.behind.percent(), StoreFailed: m.health.failed.percent(), SlowPeers: m.health.peers.SlowPeers,
		IsOverloaded: m.health.peers.IsOverloaded}
	reports := map[shard.MemberID]health.Report{m.member: own}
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
	if len(m.health.behind.ticks) == 0 && len(m.health.peers.SlowPeers) == 0 && !slices.ContainsFunc(m.linkedPeers(), hasSymptoms) {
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

// transferLeadership hands Raft leadership to another voter if the draft table marks this node as unhealthy. Moving this node's partitions
// takes several successive tables, and each would wait for the slow leader. It reports whether a transfer is in progress.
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

// hasFailingDisk reports whether a member's file store is unhealthy. As a copy of a partition, that member would block durable calls.
func (d *tableDraft) hasFailingDisk(id shard.MemberID) bool {
	return d.machine.cfg.Store == store.InFiles && !d.health.Reports[id].HasHealthyStore()
}

// isTooSlowForTables reports whether a member that is not up must not be readmitted, because its store is still slow. It would persist the
// table that admits it too late, the next table would remove it again, and each time its players would lose their rooms.
func (d *tableDraft) isTooSlowForTables(p *peer) bool {
	member := d.MemberOf(p.id)
	isOut := member != nil && member.IsAiling && member.Presence != shard.Up
	return isOut && !p.report.health().HasHealthyStore()
}
