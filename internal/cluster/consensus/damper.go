package consensus

import (
	"time"

	"gamed/internal/shard"
)

const (
	flapWindow   = time.Minute // a process that rejoins twice within this time is flapping
	flapCooldown = 10 * time.Second
)

// flapDamper delays moves for balance while members go silent and return (flap damping). It has two rules:
//
//   - For flapWindow after a member has gone silent or rejoined, each partition that moves stays with its new owner for flapCooldown.
//     Its copies still go to their targets, so they spread over the zones.
//   - After a flapping process has rejoined, all owners and copies stay for flapCooldown.
//
// It delays no failover, drain or replacement of a lost copy. Every node observes the tables, so a new leader continues the delays.
type flapDamper struct {
	rejoinedAt        map[shard.NodeID]time.Duration
	unstableUntil     time.Duration
	replicasHeldUntil time.Duration
	ownerHeldUntil    [shard.Partitions]time.Duration
}

// observe records what a new table changes.
func (d *flapDamper) observe(old, next *shard.Table, now time.Duration) {
	hasRejoined, isFlapping := d.recordRejoins(old, next, now)
	if isFlapping {
		d.replicasHeldUntil = now + flapCooldown
	}
	if hasRejoined || hasMemberGoneSilent(old, next) {
		d.unstableUntil = now + flapWindow
	}
	if now >= d.unstableUntil {
		return
	}

	for p := range d.ownerHeldUntil {
		if next.Assignments[p].OwnerTerm != old.Assignments[p].OwnerTerm {
			d.ownerHeldUntil[p] = now + flapCooldown
		}
	}
}

// holdsReplicas reports whether no owner or copy may move for balance now.
func (d *flapDamper) holdsReplicas(now time.Duration) bool { return now < d.replicasHeldUntil }

// holdsOwner reports whether a partition must not change its owner for balance now.
func (d *flapDamper) holdsOwner(partition int, now time.Duration) bool {
	return now < d.ownerHeldUntil[partition]
}

// recordRejoins looks for processes that a table brings back.
func (d *flapDamper) recordRejoins(old, next *shard.Table, now time.Duration) (hasRejoined, isFlapping bool) {
	if d.rejoinedAt == nil || len(d.rejoinedAt) > MaxMembers {
		d.rejoinedAt = map[shard.NodeID]time.Duration{}
	}

	for _, missing := range old.Missing {
		if !next.Has(missing.ID) {
			continue
		}
		if last, ok := d.rejoinedAt[missing.ID]; ok && now-last < flapWindow {
			isFlapping = true
		}
		hasRejoined = true
		d.rejoinedAt[missing.ID] = now
	}
	return hasRejoined, isFlapping
}

func hasMemberGoneSilent(old, next *shard.Table) bool {
	for i := range next.Members {
		if member := &next.Members[i]; member.Presence == shard.Silent && old.Has(member.Node) {
			return true
		}
	}
	return false
}
