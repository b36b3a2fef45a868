package replica

import (
	"context"
	"errors"
	"slices"
	"time"

	"gamed/internal/base/wait"
	"gamed/internal/shard"
	"gamed/internal/store"
)

// Nothing reads the state of an idle player, so a bad disk block in it could stay unnoticed until the other replicas are damaged too. A
// node therefore scrubs (reads and verifies) all its files once a day. The scrub also checks that every stored timer has its alarm.

const (
	scrubPeriod      = 24 * time.Hour
	maintenanceTick  = 2 * time.Second
	repairRetryDelay = time.Minute
)

// repairableFiles are files that can get rid of damaged blocks; see files.Store.
type repairableFiles interface {
	IsDamaged() bool
	HasIntactEntities() bool
	Repair(ctx context.Context) (marked int, err error)
}

// maintainFiles scrubs the partitions in turn, and repairs the damage that it or any other read has found, until ctx is done.
func (sw *StoreWriter) maintainFiles(ctx context.Context) {
	files := sw.opt.Store.(store.Files)
	scrubbedTurn := scrubTurnAt(time.Now())
	logged := int64(0)
	for now := range wait.Ticks(ctx, maintenanceTick) {
		if turn := scrubTurnAt(now); turn != scrubbedTurn {
			scrubbedTurn = turn
			partitionID := uint16(turn % shard.Partitions)
			sw.scrubPartition(ctx, partitionID)
			_ = files.ExpireTombstones(ctx, partitionID, now.Add(-store.TombstoneTTL)) // on error, tomorrow's scrub retries
		}

		sw.rewriteDamagedFiles(ctx)
		if files.IsIncomplete() && sw.partitions.hasComparedAllFiles() {
			_ = files.MarkComplete() // retried on error
		}
		if recovered := sw.partitions.storeQueues.recovered.Load(); recovered > logged {
			sw.opt.Log.Warn("entities were missing, older or damaged in this node's files, and are taken from other nodes. "+
				"After a crash some are normal; otherwise check the disk", "entities", recovered-logged)
			logged = recovered
		}
	}
}

// scrubDatabase scrubs the partition whose turn it is, if this node owns it.
func (sw *StoreWriter) scrubDatabase(ctx context.Context) {
	if partitionID := uint16(scrubTurnAt(time.Now()) % shard.Partitions); sw.partitions.Owns(partitionID) {
		ctx, cancel := context.WithTimeout(ctx, scanTimeout)
		defer cancel()
		sw.scrubPartition(ctx, partitionID)
	}
}

// scrubTurnAt returns the number of the time slot, which selects the partition to scrub. It depends on the time of day, so that a node
// which restarts daily still reads all partitions.
func scrubTurnAt(now time.Time) int64 { return now.UnixNano() / int64(scrubPeriod/shard.Partitions) }

func (sw *StoreWriter) scrubPartition(ctx context.Context, partitionID uint16) {
	_ = sw.opt.Store.Scan(ctx, partitionID, func(r store.Record, err error) error { // a store that fails is reported by testStore
		if damage, isDamaged := errors.AsType[*store.DamagedError](err); isDamaged {
			sw.ReportDamage(damage)
			sw.partitions.ensureAlarm(damage.Key, unknownTimers)
			sw.partitions.repairInBackground(damage)
		} else if sw.partitions.ensureAlarm(r.Key, sw.opt.AlarmOf(r.Sections)) {
			sw.opt.Log.Warn("a stored timer had no alarm, and has one now", "key", r.Key)
		}
		return nil
	})
}

// rewriteDamagedFiles gets rid of damaged blocks. A cluster of one node keeps those with entities: without another replica, they are
// all that is left of them.
func (sw *StoreWriter) rewriteDamagedFiles(ctx context.Context) {
	files, isRepairable := sw.opt.Store.(repairableFiles)
	if !isRepairable || !files.IsDamaged() {
		return
	}
	if len(sw.partitions.Table().Members) < 2 {
		sw.hasBadEntityBlocks = sw.hasBadEntityBlocks || !files.HasIntactEntities()
		if sw.hasBadEntityBlocks {
			return
		}
	}

	if _, err := files.Repair(ctx); err != nil {
		sw.opt.Log.Error("the damaged files cannot be rewritten now", "err", err)
		wait.Sleep(ctx, repairRetryDelay)
		return
	}
	for partitionID := range uint16(shard.Partitions) {
		sw.scrubPartition(ctx, partitionID)
	}
}

// hasComparedAllFiles reports whether this node has compared its stored data with the other replicas, for all its partitions. That is so
// when it is the owner or a copy of each: it has then either caught up from the owner, or compared the disks when it reloaded the partition
// (start.go).
func (ps *Partitions) hasComparedAllFiles() bool {
	table := ps.Table()
	if !table.Has(ps.opt.Self) || table.IsCutOff {
		return false
	}
	if starting, _ := ps.StartingPartitions(); starting > 0 {
		return false
	}

	roles := table.Roles(ps.opt.Self)
	return !slices.ContainsFunc(roles[:], func(r shard.Role) bool { return r == shard.Spare || r == shard.Filling })
}
