package replica

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"

	"gamed/internal/base/budget"
	"gamed/internal/base/pending"
	"gamed/internal/base/sched"
	"gamed/internal/store"
)

// ReportPending reports held messages, unsaved changes, overdue alarms and moving partitions. now is on the cluster's clock.
func (ps *Partitions) ReportPending(now time.Time, report func(pending.Work)) {
	// Partitions take turns to move, so they are one queue, which advances with any of them.
	moves := pending.Work{Kind: pending.PartitionMove}
	for p := range ps.allLocked {
		if key := p.firstUnsavedKey(); key != "" {
			report(pending.Work{Kind: pending.UnsavedChange, Key: key, Head: p.writes.sealedCount})
		}
		if p.owner == nil || p.owner.isCutOff {
			continue
		}

		for _, r := range p.owner.waiting {
			if len(r.held) > 0 {
				report(pending.Work{Kind: pending.HeldMessage, Key: r.key, Head: r.held[0].number})
			}
		}
		p.reportOverdueAlarm(now, report)
		if progress := p.describeMove(); progress != "" {
			moves.Key = cmp.Or(moves.Key, fmt.Sprint("partition ", p.number))
			moves.Head += xxhash.Sum64String(progress)
		}
	}

	if moves.Key != "" {
		report(moves)
	}
}

func (p *partition) firstUnsavedKey() string {
	if b := p.writes.sealed; b != nil && len(b.records) > 0 {
		return b.records[0].key
	}
	if i := slices.IndexFunc(p.writes.dirty, func(r *Record) bool { return r.unsaved != nil }); i >= 0 {
		return p.writes.dirty[i].key
	}
	return ""
}

// reportOverdueAlarm reports the evicted entity that should be loaded first.
func (p *partition) reportOverdueAlarm(now time.Time, report func(pending.Work)) {
	if q := &p.owner.wakeUps; len(q.due) == 0 && q.searchAt > now.Add(wakeUpRetryDelay).UnixMilli() {
		return
	}

	first := pending.Work{Kind: pending.Timer, Head: uint64(NewAlarm(now, false))}
	for key, a := range sched.Range(p.alarms.byKey) {
		isEarlier := cmp.Or(cmp.Compare(uint64(a), first.Head), cmp.Compare(key, first.Key)) < 0
		if isEarlier && !p.isRunning(key) {
			first.Key = key
			first.Head = uint64(a)
		}
	}

	if p.parent.opt.Memory.Level() >= budget.Tight {
		first.Reason = pending.ForMemory
	}
	if first.Key != "" {
		first.Head += uint64(len(p.owner.wakeUps.due)) // many may be due at the same time, and are loaded in any order
		report(first)
	}
}

// describeMove returns a text that changes whenever the partition's start from the store, or the catch-up of a new replica, makes progress.
// It is "" if neither is running.
func (p *partition) describeMove() (progress string) {
	if p.parent.opt.Store != store.InMemory && !p.isRestored {
		progress = "starting"
	}
	for _, f := range p.owner.followers {
		if f.status == fullCopy {
			continue
		}
		progress += fmt.Sprintln(f.node, f.status, len(f.missing), f.listedUntil, len(f.unsentAlarms))
		if f.transfer != nil {
			progress += fmt.Sprint(f.acked)
		}
	}
	return progress
}
