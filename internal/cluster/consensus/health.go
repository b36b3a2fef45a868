package consensus

import (
	"fmt"
	"slices"
	"time"

	"gamed/internal/sched"
	"gamed/internal/shard"
)

// This file has rule 10: a node that makes no progress loses its partitions, not only one that is silent. Every change waits for all
// holders, so a node with a slow disk or a wrong MTU would be worse than a dead one.

const (
	healthWindow = 10 * time.Second
	ailingAbove  = 50 // percent of healthWindow
	wellUpTo     = 20
	recoveryTime = time.Minute // for which an ailing member must be well before it is filled again

	// The mesh closes a link that has been stuck for about 2 s. So many ends in healthWindow mean that it has failed for most of it. A
	// node that was only paused has lost each link once.
	unsteadyLinkEnds = 3
	maxUnsteady      = 16 // in one report. With more, the fault is this node's own
)

// ailingPadding makes the heartbeats of an ailing node too long for one packet. A node without partitions sends little else, so a wrong MTU
// would seem to be repaired, and the node would be filled again every minute.
var ailingPadding = make([]byte, 2000)

type healthState struct {
	isStoreBehind bool
	samples       []time.Duration // of the last healthWindow: the ticks in which the store was behind

	wellSince map[shard.MemberID]time.Duration // leader: since when an ailing member has been well
}

func (ev StoreHealth) apply(m *Machine) { m.health.isStoreBehind = ev.IsBehind }

func (m *Machine) sampleStoreHealth() {
	h := &m.health
	for len(h.samples) > 0 && m.now-h.samples[0] > healthWindow {
		h.samples = h.samples[1:]
	}

	tick := m.now.Truncate(raftTickInterval)
	isSampled := len(h.samples) > 0 && h.samples[len(h.samples)-1] == tick
	if !isSampled && (h.isStoreBehind || m.isLogSaveStuck()) {
		h.samples = append(h.samples, tick)
	}
}

func (m *Machine) addHealthToReport(r *Report) {
	r.StoreBehind = len(m.health.samples) * 100 / int(healthWindow/raftTickInterval)
	for i := range m.table.Members {
		member := &m.table.Members[i]
		p := m.peers[member.Node]
		isUnsteady := p != nil && p.linkEnds[0] != 0 && m.now-p.linkEnds[0] <= healthWindow
		if isUnsteady && len(r.Unsteady) < maxUnsteady {
			r.Unsteady = append(r.Unsteady, ShortID(p.id))
		}
		if member.IsAiling && member.Node == m.cfg.Self {
			r.Padding = ailingPadding
		}
	}

	// One unsteady link does not say which end is at fault, and the other links may carry only short messages. So both ends test theirs.
	if len(r.Unsteady) == 1 && len(m.table.Members) > 2 {
		r.Padding = ailingPadding
	}
}

// planHealth marks a member as ailing while most others are well, one at a time. It takes the mark away after recoveryTime.
func (d *tableDraft) planHealth() {
	m := d.machine
	reports := map[shard.MemberID]*Report{m.member: d.reached[m.member]}
	for _, p := range m.linkedPeers() { // also of those that lag: a slow disk is slow with tables too
		if member := d.MemberOf(p.id); member != nil && p.report.Cluster == d.Cluster {
			reports[member.ID] = p.report
		}
	}

	if i := slices.IndexFunc(d.Members, func(m shard.Member) bool { return m.IsAiling }); i >= 0 {
		d.endAilingIfRecovered(&d.Members[i], reports)
		return
	}

	m.health.wellSince = nil
	for i := range d.Members {
		member := &d.Members[i]
		if why := d.describeAilment(member, reports, ailingAbove); why != "" && d.areMostOthersWell(member, reports) {
			member.IsAiling = true
			d.addNotice(Ailing, fmt.Sprintf("node %s gives its partitions to the others, because %s", member.Node.Name, why))
			return
		}
	}
}

// describeAilment says what is wrong with a member; "": nothing is. One bad link between two nodes is nobody's fault, and takes a detour.
func (d *tableDraft) describeAilment(member *shard.Member, reports map[shard.MemberID]*Report, maxBehind int) string {
	if r := reports[member.ID]; r != nil && r.StoreBehind > maxBehind {
		return "its store fails or is slow"
	}

	if witnesses := countWitnesses(member, reports, 0); witnesses >= 2 && 2*witnesses > len(d.Members)-1 {
		return "its links fail again and again"
	}
	return ""
}

// countWitnesses returns how many members report their link to a member as unsteady, without the ignored one.
func countWitnesses(member *shard.Member, reports map[shard.MemberID]*Report, ignored shard.MemberID) (count int) {
	for id, r := range sched.Range(reports) {
		count += boolToInt(id != ignored && r != nil && slices.Contains(r.Unsteady, ShortID(member.Node)))
	}
	return count
}

// areMostOthersWell reports whether the fault is the suspect's own. When all links fail, the reports of that arrive one by one, so a single
// witness against another member is enough for doubt.
func (d *tableDraft) areMostOthersWell(suspect *shard.Member, reports map[shard.MemberID]*Report) bool {
	well := 0
	for i := range d.Members {
		other := &d.Members[i]
		isServing := other != suspect && other.IsAvailable() && reports[other.ID] != nil
		well += boolToInt(isServing && reports[other.ID].StoreBehind <= wellUpTo && countWitnesses(other, reports, suspect.ID) == 0)
	}
	return 2*well > len(d.Members)-1
}

func (d *tableDraft) endAilingIfRecovered(member *shard.Member, reports map[shard.MemberID]*Report) {
	m := d.machine
	since, wasWell := m.health.wellSince[member.ID]
	switch {
	case reports[member.ID] == nil || d.describeAilment(member, reports, wellUpTo) != "":
		m.health.wellSince = nil
	case !wasWell:
		m.health.wellSince = map[shard.MemberID]time.Duration{member.ID: m.now}
	case m.now-since >= recoveryTime:
		member.IsAiling = false
		d.addNotice(Ailing, fmt.Sprintf("node %s has been well for a minute, and is filled again", member.Node.Name))
	}
}

// isTooSlowForTables reports whether a silent member has to stay out. The table that takes it in would reach its disk too late, the next
// one would take it out again, and each time its players would lose their rooms.
func (d *tableDraft) isTooSlowForTables(p *peer) bool {
	member := d.MemberOf(p.id)
	isOut := member != nil && member.IsAiling && member.Presence != shard.Up
	return isOut && p.report.StoreBehind > wellUpTo
}
