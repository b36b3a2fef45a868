package consensus

import (
	"cmp"
	"slices"
	"time"

	"gamed/internal/shard"
	"gamed/internal/store"
)

// This file plans the members and voters of the next table.

// planMembers takes in the nodes that are linked, marks those that are gone, and removes those that are given up.
func (d *draft) planMembers() {
	m := d.machine
	present := []*peer{{id: m.cfg.Self, report: m.Report()}}
	for _, p := range m.linked() {
		isItsMember := m.routeTo(p.report.Member) == p && p.report.Member != m.member
		if m.isKin(p.report) && !m.isLagging(p) && isItsMember {
			present = append(present, p)
		}
	}

	d.exchangeNames(present)
	for _, p := range present {
		d.take(p.id, p.report)
	}

	for _, member := range slices.Clone(d.Members) {
		if d.reached[member.ID] != nil {
			continue
		}
		p := m.peer(member.Node)
		presence := d.presenceOf(&member)
		d.Member(member.ID).Presence = presence
		if presence != member.Presence {
			d.isUrgent = true
		}
		if p.state == left {
			d.cool(member.ID)
		}
		if presence != shard.Up && d.mayRemove(&member, p) {
			d.remove(member.ID)
		}
	}

	if d.Stage == shard.Alone && len(d.Members) > 1 {
		d.Stage = shard.Formed
	}
}

// exchangeNames renames the members that have come back under each other's names, for example because two volumes were mixed up. A member
// is a data directory, whatever its name. So none of them replaces another.
func (d *draft) exchangeNames(present []*peer) {
	names := map[shard.MemberID]string{}
	for _, p := range present {
		if member := d.Member(p.report.Member); member != nil && member.Node.Name != p.id.Name {
			names[member.ID] = p.id.Name
		}
	}

	if len(names) < 2 {
		return
	}

	renamed := slices.Clone(d.Members)
	isTaken := map[string]bool{}
	for i := range renamed {
		name := cmp.Or(names[renamed[i].ID], renamed[i].Node.Name)
		if isTaken[name] {
			return
		}
		renamed[i].Node.Name = name
		isTaken[name] = true
	}
	d.Members = renamed
}

// take makes a linked process a member that is up. A blank process replaces the member with its name.
//
// With files, it waits until that member is no holder any more, which needs an owner for each of its partitions. Until then the member's
// directory may be the last one that is left, and may only not be mounted. Only an operator gives that up (rule 3).
func (d *draft) take(node shard.NodeID, r *Report) {
	if old := d.Named(node.Name); old != nil && old.ID != r.Member {
		if old.ID == d.machine.member || d.machine.cfg.Store == store.InFiles && holdsAny(d.Table, old.ID) {
			return
		}
		d.remove(old.ID)
		d.isUrgent = true
	}

	member := d.Member(r.Member)
	switch {
	case member == nil && len(d.Members) >= MaxMembers:
		return
	case member == nil:
		d.Members = append(d.Members, shard.Member{ID: r.Member})
		member = &d.Members[len(d.Members)-1]
	case member.Node != node:
		d.cool(member.ID)
		d.isUrgent = true
	}

	member.Node = node
	member.Zone = r.Zone
	member.Presence = shard.Up
	member.Draining = r.Draining
	d.reached[r.Member] = r
}

// presenceOf judges a member that is not reached. It stays up while there is doubt.
func (d *draft) presenceOf(member *shard.Member) shard.Presence {
	m := d.machine
	p := m.peer(member.Node)
	isReplaced := slices.ContainsFunc(m.linked(), func(o *peer) bool { return o.id.Name == p.id.Name && o != p })
	switch {
	case p.state == left || isReplaced:
		return shard.Ended
	case member.Presence != shard.Up:
		return member.Presence
	case p.state == linked && p.report != nil: // it lags or is in another cluster, so no voter has backed its lease lately
		if m.isKin(p.report) || m.now-m.installed > leaseTime {
			return shard.Silent
		}
	case m.isVouchedFor(p.id):
	case m.isRefusing(p):
		return shard.Ended
	case m.log.hasMajority(func(id shard.MemberID) bool {
		return d.reached[id] != nil && slices.Contains(d.reached[id].Lapsed, Short(p.id))
	}):
		return shard.Silent
	}
	return shard.Up
}

// mayRemove reports whether a member that is not up leaves the table.
func (d *draft) mayRemove(member *shard.Member, p *peer) bool {
	m := d.machine
	if m.leading.isForgotten(member.Node.Name, m.now) {
		d.notice(Forgotten, "node "+member.Node.Name+" is no longer waited for")
		return true
	}
	if member.Voter {
		return false
	}
	if member.Draining || d.Stage == shard.Forming {
		return !holdsAny(d.Table, member.ID)
	}

	hasSeat := func(l shard.Assignment) bool { return slices.ContainsFunc(l.Replicas, of(member.ID)) }
	return m.silence(p) > leaveFor && !slices.ContainsFunc(d.Assignments[:], hasSeat)
}

// cool marks the seats of a member whose process has ended.
func (d *draft) cool(id shard.MemberID) {
	for p := range d.Assignments {
		line := &d.Assignments[p]
		if i := slices.IndexFunc(line.Replicas, of(id)); i >= 0 && !line.Replicas[i].Cold {
			line.Replicas = slices.Clone(line.Replicas)
			seat := &line.Replicas[i]
			seat.Cold = true
			if seat.IsHolder() {
				seat.Role = shard.Copy
			} else {
				seat.Role = shard.Spare
			}
		}
	}
}

// remove gives a member up, with its seats.
func (d *draft) remove(id shard.MemberID) {
	d.Members = slices.DeleteFunc(d.Members, func(m shard.Member) bool { return m.ID == id })
	for p := range d.Assignments {
		if line := &d.Assignments[p]; slices.ContainsFunc(line.Replicas, of(id)) {
			line.Replicas = slices.DeleteFunc(slices.Clone(line.Replicas), of(id))
		}
	}
}

const maxVoters = 5

// planVoters keeps 1, 3 or 5 voters. An even number would survive no more than the odd one below it. Silent members count, so the number
// never falls because of silence.
func (d *draft) planVoters() {
	staying := slices.DeleteFunc(slices.Clone(d.Members), func(m shard.Member) bool { return m.Draining })
	pool := slices.DeleteFunc(staying, func(m shard.Member) bool { return !m.Voter && d.reached[m.ID] == nil })
	count := min(len(pool), maxVoters)
	count -= 1 - count%2
	chosen := map[shard.MemberID]bool{}
	inZone := map[string]int{}
	informed := 0
	for range count {
		best := slices.MinFunc(pool, func(a, b shard.Member) int {
			return cmp.Or(
				countOf(a.Presence != shard.Up)-countOf(b.Presence != shard.Up),
				inZone[a.Zone]-inZone[b.Zone],
				countOf(b.Voter)-countOf(a.Voter),
				countOf(b.ID == d.machine.member)-countOf(a.ID == d.machine.member))
		})
		pool = slices.DeleteFunc(pool, func(m shard.Member) bool { return m.ID == best.ID })
		chosen[best.ID] = true
		inZone[best.Zone]++
		informed += countOf(d.knows(best.ID, 1))
	}

	if 2*informed <= len(chosen) { // they could not commit the change
		return
	}
	for i := range d.Members {
		d.Members[i].Voter = chosen[d.Members[i].ID]
	}
}

// knows reports whether a member is reached, and has a table of this cluster or a later one.
func (d *draft) knows(id shard.MemberID, table uint64) bool {
	r := d.reached[id]
	return r != nil && r.Cluster == d.Cluster && r.Table >= table
}

// leading is what a node keeps in case it is the leader.
type leading struct {
	forgets  map[string]time.Duration // names that an operator has given up, and when
	returned map[shard.NodeID]time.Duration
	restless time.Duration // until then no partition is moved for balance
	lastLoss time.Duration // when a link last went down
	planned  time.Duration
	isAtRest bool // the last plan changed nothing, and the table is settled
	place    placed
}

const (
	forgetFor = 10 * time.Second // how long a Forget waits until it takes effect
	flapFor   = time.Minute      // a process that comes back twice within this time flaps
	flapHold  = 10 * time.Second // how long it must have stayed then, before partitions move to it
)

func (l *leading) forget(name string, now time.Duration) {
	if l.forgets == nil || len(l.forgets) > MaxMembers {
		l.forgets = map[string]time.Duration{}
	}
	l.forgets[name] = now
}

func (l *leading) isForgotten(name string, now time.Duration) bool {
	at, ok := l.forgets[name]
	return ok && now-at < forgetFor
}

// noteReturns looks for processes that a table brings back, and for members that it has given up.
func (l *leading) noteReturns(old, t *shard.Table, now time.Duration) {
	if l.returned == nil || len(l.returned) > MaxMembers {
		l.returned = map[shard.NodeID]time.Duration{}
	}

	for _, missing := range old.Missing {
		if t.MemberOf(missing.ID) == nil {
			delete(l.forgets, missing.ID.Name) // the order is not meant for the next member of that name
		}
		if !t.Has(missing.ID) {
			continue
		}
		if last, ok := l.returned[missing.ID]; ok && now-last < flapFor {
			l.restless = now + flapHold
		}
		l.returned[missing.ID] = now
	}
}
