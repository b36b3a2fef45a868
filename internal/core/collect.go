package core

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"gamed/internal/base/sched"
	"gamed/internal/entity/tally"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/replica"
	"gamed/internal/shard"
)

// startTallyCollection replies to a room that collects the tallies of a round. It closes the round for all partitions of this node and
// sends the sum to the room. It first waits until all members here have received the room's earlier standings, and until everything in the
// sum is replicated.
func (l localNode) startTallyCollection(m *tally.Collect) {
	c := &tallyCollection{Core: l.Core, Attempt: m.Attempt, lastStanding: m.Standing, deadline: time.Now().Add(maxCollectTime)}
	l.collections.Store(c.identity(), c.Number)
	if l.continueScan(c.identity()) {
		return
	}
	if c.IsFinal() {
		l.gate.SetClosingTime(time.Now(), c.Topic, c.Key(), c.Number, m.ClosingTime)
	}
	sched.AfterFunc(0, c.closeRoundOnceMembersNotified) // on another goroutine: this one may hold a partition's lock
}

// tallyCollection is this node's work on one tally.Collect request. The sum must count each partition once, so it is based on one partition
// table. If the table changes meanwhile, the node does not reply, and the room retries.
type tallyCollection struct {
	*Core
	tally.Attempt
	lastStanding uint64
	deadline     time.Time
	table        *shard.Table
	flush        *replica.Flush       // nil: it has not begun
	uncommitted  []replica.Checkpoint // the states behind the sum that a crash could still undo
	unbuilt      map[uint16]bool      // partitions that were still being built at the beginning; the sum does not contain them
}

const (
	maxCollectTime  = time.Minute          // ends a collection whose room has gone
	collectInterval = 2 * time.Millisecond // between two checks
)

// identity is the same for all attempts of one request.
func (c *tallyCollection) identity() tally.Attempt {
	id := c.Attempt
	id.Number = 0
	return id
}

func (c *tallyCollection) end() { c.collections.CompareAndDelete(c.identity(), c.Number) }

// endIfObsolete ends a collection that a new attempt or table has replaced. One that is merely slow continues.
func (c *tallyCollection) endIfObsolete() bool {
	latest, _ := c.collections.Load(c.identity())
	isReplaced := latest != c.Number || c.ownersTable.Load() != c.table && c.table != nil
	if isReplaced || time.Now().After(c.deadline) || c.closed.Load() {
		c.end()
		return true
	}
	return false
}

// closeRoundOnceMembersNotified waits until all members have received the room's standings. Then it closes the round, so that no worker
// adds to it any more, and continues with sumWorkerTalliesAndSend.
func (c *tallyCollection) closeRoundOnceMembersNotified() {
	if c.endIfObsolete() {
		return
	}

	c.table = c.ownersTable.Load()
	c.unbuilt = c.Building()
	if c.table == nil { // a table is just being installed
		sched.AfterFunc(collectInterval, c.closeRoundOnceMembersNotified)
		return
	}

	if c.Kind == part.TallyScan { // it checks standings only for the players that it reads, or an export would walk all twice for each page
		(&nodeQuery{tallyCollection: c, read: map[string]struct{}{}}).start()
		return
	}

	var lacksStanding atomic.Bool
	var once sync.Once
	c.Workers.EachUnlessStuck(func(w *shard.Worker) {
		if !w.Local.(*workerState).player.Subscribers.HaveReceived(c.Topic, c.Room, c.lastStanding) {
			lacksStanding.Store(true)
		}
	}, func(blocked []*shard.Worker) {
		if c.anyHasTallyOrMembers(blocked) {
			return
		}
		once.Do(func() {
			switch {
			case c.endIfObsolete():
			case lacksStanding.Load():
				sched.AfterFunc(collectInterval, c.closeRoundOnceMembersNotified)
			case c.IsQuery():
				sched.AfterFunc(0, (&nodeQuery{tallyCollection: c}).start)
			case !c.IsFinal() || c.gate.Close(time.Now(), c.Topic, c.Key(), c.Number, c.table.OwnerTerm, c.unbuilt):
				sched.AfterFunc(0, c.sumWorkerTalliesAndSend) // on another goroutine: this one may hold a worker's lock
			default:
				c.end()
			}
		})
	})
}

// anyHasTallyOrMembers reports whether one of these blocked workers may have something for the sum. Only then does the sum have to wait for
// it.
func (c *tallyCollection) anyHasTallyOrMembers(stuck []*shard.Worker) bool {
	return slices.ContainsFunc(stuck, func(w *shard.Worker) bool {
		l := w.Local.(*workerState)
		return l.player.Subscribers.HasTopic(c.Topic) || !c.IsQuery() && l.tallies.Has(c.Topic, c.Key())
	})
}

// sumWorkerTalliesAndSend adds the tallies of all workers and sends the sum.
func (c *tallyCollection) sumWorkerTalliesAndSend() {
	if c.endIfObsolete() {
		return
	}

	var mu sync.Mutex // guards the variables below
	var sum part.Tally
	var uncommitted []replica.Checkpoint
	var once sync.Once
	c.Workers.EachUnlessStuck(func(w *shard.Worker) {
		l := w.Local.(*workerState)
		t := l.tallies.Sum(w.Now(), c.Topic, c.Key())
		mu.Lock()
		defer mu.Unlock()
		sum.Merge(t)
		uncommitted = append(uncommitted, l.player.Recorder.Uncommitted(c.Topic)...)
	}, func(blocked []*shard.Worker) {
		if c.anyHasTallyOrMembers(blocked) {
			return
		}
		once.Do(func() {
			mu.Lock()
			defer mu.Unlock()
			c.uncommitted = uncommitted
			sched.AfterFunc(0, func() { c.sendSumOnceFlushed(&sum) })
		})
	})
}

// sendSumOnceFlushed replies once everything in the sum of a closed round is persisted. Otherwise a power cut could undo a player's answer
// after the correct answer was revealed, when the player can no longer resubmit it.
func (c *tallyCollection) sendSumOnceFlushed(sum *part.Tally) {
	if c.flush == nil && c.IsFinal() {
		c.flush = c.Partitions.BeginFlush()
	}

	for len(c.uncommitted) > 0 && c.uncommitted[0].IsCommitted() {
		c.uncommitted = c.uncommitted[1:]
	}

	switch {
	case c.endIfObsolete():
	case len(c.uncommitted) == 0 && (!c.IsFinal() || c.flush.IsDone()):
		c.sendSumToRoom(sum)
	default:
		sched.AfterFunc(collectInterval, func() { c.sendSumOnceFlushed(sum) })
	}
}

// sendSumToRoom sends the sum to the room, with the list of partitions that it contains.
func (c *tallyCollection) sendSumToRoom(sum *part.Tally) {
	c.end()
	var covered shard.PartitionSet
	for p := range uint16(shard.Partitions) {
		if owner, ok := c.table.OwnerOf(p); ok && owner == c.Router.Self() && !c.unbuilt[p] {
			covered.Add(p)
		}
	}
	e := envelope.Pack(envelope.RoomKey(c.Topic), &tally.Tallied{Attempt: c.Attempt, OwnerTerm: c.table.OwnerTerm, Covers: covered, Sum: *sum})
	_ = c.Router.Route(e) // if this is lost, the room retries
}
