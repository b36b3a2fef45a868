package replica

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"gamed/internal/base/knob"
	"gamed/internal/envelope"
	"gamed/internal/shard"
	"gamed/internal/store"
)

// This file implements reloading a partition from the file store, which is called a start from files (rule 8). No node has the partition in
// memory, and the new owner's disk may silently be missing entities, or have stale ones. So the owner first compares its files with those
// of all other replicas, one after the other:
//
//	owner    the next page of your files?
//	other    the entities with their versions
//	owner    fetches those that are higher there, or damaged here, and writes them
//
// Until the comparison is complete, the owner runs no entity and lets no follower catch up. Catching up would overwrite a follower's good
// data with the owner's possibly stale data.

// StartWait is how long an owner that reloads a partition from files waits to compare them with those of all other replicas. After that,
// one of the replicas that were in sync most recently is enough.
const StartWait = 30 * time.Second

// startPageSize is the number of entities in one page of the comparison. It is small, because all partitions compare at the same time.
var startPageSize = knob.New("replica: page of a start", 256, 1)

// fileStart is an unfinished start from files: the owner reloads a partition that no node has in memory, and first compares the replicas'
// disks.
type fileStart struct {
	since time.Time
	// absentSince is when the wait for members that are not up began. It may be before since: the partition may already have had no owner
	// while the cluster waited for those members to return with the state in memory (rule 3).
	absentSince time.Time
	sources     map[shard.MemberID]*startSource
	isBusy      bool      // a page is being compared, or the last writes are awaited
	turn        int       // counts the attempts, so that an unresponsive source does not block the others
	waiters     []readJob // loads; only since and done are set
}

// startSource tracks how far the owner has compared its file store with that of one other replica.
type startSource struct {
	comparedUpTo string // lastKey: all is compared
	isIncomplete bool   // its files have lost data that they cannot identify, so they are not authoritative
}

// betterEntry is an entity that is taken from another replica's files.
type betterEntry struct {
	store.Entry
	isRepair bool // the local files should have had it
}

// stopTerms are the StartTerm and OwnerTerm that a partition had when this node's previous process exited during a graceful shutdown of
// nodes. They are recorded only if another node was the owner. See wasMissedByStop.
type stopTerms struct{ start, owner uint64 }

// trackLastProcess reports whether the shard table t still lists this node's previous process, while nodes shut down gracefully. It learns
// the id of that process from the first table, which comes from the data directory. So if the directory was restored from an earlier time,
// the ids differ, and a later shutdown is not taken as the reason for the directory's outdated entities (see wasMissedByStop).
func (ps *Partitions) trackLastProcess(t, before *shard.Table) (isStopping bool) {
	member := t.MemberByName(ps.opt.Self.Name)
	if member == nil || member.Node == ps.opt.Self {
		return false
	}
	if before.Term == 0 {
		ps.lastProcess = member.Node
	}
	isAnyStopping := slices.ContainsFunc(t.Members, func(m shard.Member) bool { return m.Absence == shard.Stopping })
	return member.Node == ps.lastProcess && isAnyStopping
}

func (p *partition) rememberTermsAtStop() {
	if !p.ownerNode.IsZero() && p.ownerNode != p.parent.lastProcess {
		p.termsAtStop = stopTerms{start: p.assignment.StartTerm, owner: p.assignment.OwnerTerm}
	}
}

// wasMissedByStop reports whether a graceful shutdown explains why the local version of an entity is older than another replica's. When all
// nodes stop, the first one still hands its partitions over. The new owners give the entities new versions, and copies exit before they
// have those. Their disks are intact.
func (p *partition) wasMissedByStop(own, their store.Version) bool {
	terms := p.termsAtStop
	return terms.owner != 0 && their.Term == terms.owner && own.Term >= terms.start
}

var errStarting = errors.New("the partition is still starting: it waits to compare its files with those on other nodes")

// beginStartIfAlone cancels any start from files, and begins a new one if this node is the only in-sync replica and there are other
// replicas to compare with. A cluster that was just bootstrapped has several in-sync replicas and no files, so it begins none.
func (p *partition) beginStartIfAlone() {
	p.failStartWaiters(func(readJob) bool { return true })
	p.start = nil
	hasOthers := len(p.assignment.Replicas) > 1
	isOnlyHolder := p.role.IsHolder() && !slices.ContainsFunc(p.otherReplicas(), func(o otherReplica) bool { return o.IsHolder() })
	if p.parent.opt.Store == store.InFiles && hasOthers && isOnlyHolder {
		now := p.parent.opt.Now()
		p.start = &fileStart{since: now, absentSince: cmp.Or(p.ownerlessSince, now), sources: map[shard.MemberID]*startSource{}}
	}
}

func (p *partition) trackOwnerlessTime() {
	if !p.ownerNode.IsZero() || len(p.assignment.Replicas) == 0 {
		p.ownerlessSince = time.Time{}
	} else if p.ownerlessSince.IsZero() {
		p.ownerlessSince = p.parent.opt.Now()
	}
}

func (p *partition) failStartWaiters(isChosen func(readJob) bool) {
	for p.start != nil && len(p.start.waiters) > 0 && isChosen(p.start.waiters[0]) {
		waiter := p.start.waiters[0]
		p.start.waiters = p.start.waiters[1:]
		waiter.done(errStarting)
	}
}

// continueStart takes the next step of a start from files, unless one is under way.
func (p *partition) continueStart() {
	start := p.start
	if start == nil || start.isBusy || p.owner == nil {
		return
	}
	if p.parent.Table().Assignments[p.number].Term != p.assignment.Term { // Install is about to get here, and continues with the new replicas
		return
	}

	others := p.otherReplicas()
	var reachable []otherReplica
	for _, other := range others {
		if start.sources[other.Member] == nil {
			start.sources[other.Member] = &startSource{}
		}
		if start.sources[other.Member].comparedUpTo != lastKey && !other.node.IsZero() {
			reachable = append(reachable, other)
		}
	}

	switch {
	case p.hasHeardEnoughDisks(others):
		p.finishStartOnceWritten()
	case len(reachable) > 0:
		p.compareNextPage(reachable[start.turn%len(reachable)])
	}
}

func (p *partition) hasHeardEnoughDisks(others []otherReplica) bool {
	start := p.start
	now := p.parent.opt.Now()
	isAbsenceOver := now.Sub(start.absentSince) >= StartWait
	hasHeardAll := true
	hasLastHolders := false
	hasSecondDisk := false
	hasIntactDisk := !p.parent.opt.HasIncompleteFiles()
	for _, other := range others {
		source := start.sources[other.Member]
		isHeard := source.comparedUpTo == lastKey
		isGivenUp := other.node.IsZero() && isAbsenceOver
		hasHeardAll = hasHeardAll && (isHeard || isGivenUp)
		hasLastHolders = hasLastHolders || other.wasLastHolder
		if isHeard && other.wasLastHolder {
			hasSecondDisk = true
			hasIntactDisk = hasIntactDisk || !source.isIncomplete
		}
	}

	needsSecondDisk := p.needsTwoDisks() && hasLastHolders
	isWaitOver := hasHeardAll || now.Sub(start.since) >= StartWait
	hasEnoughDisks := hasSecondDisk || !needsSecondDisk
	return isWaitOver && hasIntactDisk && hasEnoughDisks
}

// needsTwoDisks reports whether a durable change must be on at least two disks, because no single disk is trusted (rule 8).
func (p *partition) needsTwoDisks() bool {
	return p.parent.opt.Store == store.InFiles && p.assignment.RequiredDisks() >= 2
}

// compareNextPage fetches the next page of the list of entities in another replica's file store, and copies those that are newer there, or
// missing or damaged here.
func (p *partition) compareNextPage(other otherReplica) {
	start := p.start
	source := start.sources[other.Member]
	start.isBusy = true
	giveUp := func() { // the next tick retries
		start.isBusy = false
		start.turn++
	}

	p.queryFiles(other.node, &fileQuery{After: source.comparedUpTo}, func(answer *fileAnswer) {
		if answer == nil || answer.Until <= source.comparedUpTo {
			giveUp()
			return
		}

		theirs, isParsed := parseFileEntries(answer.Entries)
		source.isIncomplete = answer.IsIncomplete
		var own []store.Entry
		p.queueStoreRead(func(ctx context.Context, s store.Store) (err error) {
			own, err = s.(store.Files).List(ctx, p.number, source.comparedUpTo, startPageSize.Value())
			return err
		}, func(err error) {
			if err != nil || !isParsed || p.start != start {
				giveUp()
				return
			}

			until := min(answer.Until, lastKeyOfPage(own, startPageSize))
			better := p.selectBetterEntries(own, theirs, until, p.hasAllUpTo(other, store.Version{}) && !source.isIncomplete)
			p.takeEntries(start, other.node, better, func(isComplete bool) {
				if !isComplete {
					giveUp()
					return
				}
				source.comparedUpTo = until
				start.isBusy = false
				p.continueStart()
			})
		})
	})
}

// selectBetterEntries returns the entries of another replica's file store, up to the key until, that must replace the local ones.
// hasAllAcknowledged means that the remote disk has every acknowledged change. A damaged local entity may then be replaced even by a lower
// version, because the higher one was never acknowledged.
func (p *partition) selectBetterEntries(own, theirs []store.Entry, until string, hasAllAcknowledged bool) (better []betterEntry) {
	ownByKey := make(map[string]store.Entry, len(own))
	for _, e := range own {
		ownByKey[e.Key] = e
	}

	isBetter := func(their store.Entry) bool {
		switch mine, isKnown := ownByKey[their.Key]; {
		case their.Key > until || shard.PartitionOf(their.Key) != p.number || !store.ValidKey(their.Key):
			return false
		case their.IsDamaged: // the local files may have lost the entity, so mark it as damaged here too
			return !isKnown && p.parent.opt.HasIncompleteFiles()
		case mine.IsDamaged:
			return hasAllAcknowledged || !mine.Version.IsZero() && !their.Version.Before(mine.Version)
		default:
			return !isKnown || mine.Version.Before(their.Version)
		}
	}

	for _, their := range theirs {
		if !isBetter(their) {
			continue
		}
		mine, isKnown := ownByKey[their.Key]
		isHarmless := their.IsDeleted // the local files have no state either. Their tombstone may have expired
		if isKnown {
			isHarmless = !mine.IsDamaged && p.wasMissedByStop(mine.Version, their.Version)
		}
		better = append(better, betterEntry{Entry: their, isRepair: !isHarmless})
	}
	return better
}

// takeEntries copies entities from another node's files into the local ones. Later reads wait for these writes.
func (p *partition) takeEntries(start *fileStart, from envelope.NodeID, entries []betterEntry, done func(isComplete bool)) {
	for i, e := range entries {
		switch {
		case e.IsDamaged:
			p.writeToOwnFiles(&store.Record{Key: e.Key, Version: e.Version, Sections: store.DamageSections(store.Record{})}, e.isRepair)
		case e.IsDeleted:
			p.writeToOwnFiles(&store.Record{Key: e.Key, Version: e.Version}, e.isRepair)
		default:
			p.fetchFromFiles(from, e.Key, func(found fetched) {
				if found.result == fetchFailed || p.start != start {
					done(false)
					return
				}
				if found.result == fetchComplete {
					p.writeToOwnFiles(&found.Record, e.isRepair)
					p.blockReadsUntilWritten()
				}
				p.takeEntries(start, from, entries[i+1:], done)
			})
			return
		}
		p.blockReadsUntilWritten()
	}
	done(true)
}

// finishStartOnceWritten completes the start when all fetched entities are persisted locally. It queues an empty read, because reads wait
// for those writes.
func (p *partition) finishStartOnceWritten() {
	start := p.start
	start.isBusy = true
	p.queueStoreRead(func(context.Context, store.Store) error { return nil }, func(err error) {
		start.isBusy = false
		if err != nil || p.start != start {
			return
		}

		p.start = nil
		for _, waiter := range start.waiters {
			waiter.done(nil)
		}
		for i := 0; p.owner != nil && i < len(p.owner.followers); i++ {
			p.restartReplicationStream(p.owner.followers[i])
		}
	})
}

// LonePartitions counts the partitions of this node that are on its disk alone, with a file store. Those that need two disks reject durable
// calls (rule 8), and the others acknowledge them.
func (ps *Partitions) LonePartitions() (rejecting, acknowledging int) {
	for p := range ps.allLocked {
		switch {
		case ps.opt.Store != store.InFiles || p.owner == nil || p.start != nil:
		case p.owner.isLone():
			rejecting++
		case p.assignment.Count(shard.Copy) == 0 && !p.owner.isCutOff:
			acknowledging++
		}
	}
	return rejecting, acknowledging
}

// StartingPartitions returns how many partitions this node is reloading from files, and still has to compare with other nodes' disks, and
// the longest wait so far.
func (ps *Partitions) StartingPartitions() (count int, longest time.Duration) {
	for p := range ps.allLocked {
		if p.start != nil {
			count++
			longest = max(longest, ps.opt.Now().Sub(p.start.since))
		}
	}
	return count, longest
}
