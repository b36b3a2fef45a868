package core

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"gamed/internal/entity/tally"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard"
)

// collect answers a room that collects the tallies of a round. It closes the round for all partitions of this node and sends the sum to
// the room. It first waits until all members here have received the room's earlier notices, and until the copies have everything that is
// in the sum.
func (l local) collect(m *tally.Collect) {
	c := &collecting{Core: l.Core, Attempt: m.Attempt, heard: m.Notice, until: time.Now().Add(max(collectWait, m.Wait))}
	time.AfterFunc(0, c.begin) // on another goroutine: this one may hold a partition's lock
}

// settleEvery is how often a node checks whether the calls that a Collect waits for have been answered.
const settleEvery = 10 * time.Millisecond

// settle tells the room when this node has no open call for the topic that came before the given moment.
func (c *Core) settle(a tally.Attempt, before, until time.Time) {
	switch now := time.Now(); {
	case !c.Gateway.Waits(a.Topic, before):
		_ = c.Router.Route(envelope.Pack(envelope.RoomKey(a.Topic), (*tally.Settled)(&a))) // if this is lost, the room asks again
	case now.Before(until) && !c.closed.Load():
		time.AfterFunc(settleEvery, func() { c.settle(a, before, until) })
	}
}

// collecting is the work on one Collect. The sum must count each partition once, so it is made with one table. If the table changes
// meanwhile, the node does not answer, and the room asks again.
type collecting struct {
	*Core
	tally.Attempt
	heard uint64
	until time.Time
	table *shard.Table
	away  map[uint16]bool // partitions that were still being built at the beginning; the sum does not contain them
}

// collectWait is how long a node waits for its members and copies, unless the room allows more. After that it does not answer, and the
// room asks again. collectEvery is the time between two checks.
const (
	collectWait  = 900 * time.Millisecond
	collectEvery = 2 * time.Millisecond
)

func (c *collecting) over() bool {
	return c.owners.Load() != c.table && c.table != nil || time.Now().After(c.until) || c.closed.Load()
}

// begin waits until all members have received the room's notices. Then it closes the round, so that no worker adds to it any more, and
// continues with sum.
func (c *collecting) begin() {
	if c.over() {
		return
	}

	c.table, c.away = c.owners.Load(), c.Building()
	if c.table == nil { // a table is just being installed
		time.AfterFunc(collectEvery, c.begin)
		return
	}

	var deaf atomic.Bool
	var once sync.Once
	c.Workers.EachFree(func(w *shard.Worker) {
		if !w.Local.(*worker).player.Heard(c.Topic, c.heard) {
			deaf.Store(true)
		}
	}, func(blocked []*shard.Worker) {
		if c.awaits(blocked) {
			return
		}
		once.Do(func() {
			switch {
			case c.over():
			case deaf.Load():
				time.AfterFunc(collectEvery, c.begin)
			case c.gate.Close(time.Now(), c.Topic, c.Round, c.Number, c.table.OwnerTerm, c.away):
				time.AfterFunc(0, c.sum) // on another goroutine: this one may hold a worker's lock
			}
		})
	})
}

// awaits reports whether one of these blocked workers may have something for the sum. Only then the sum has to wait for it.
func (c *collecting) awaits(blocked []*shard.Worker) bool {
	return slices.ContainsFunc(blocked, func(w *shard.Worker) bool {
		l := w.Local.(*worker)
		return l.player.Has(c.Topic) || l.tallies.Has(c.Topic, c.Round)
	})
}

// sum adds the tallies of all workers and answers.
func (c *collecting) sum() {
	if c.over() {
		return
	}

	var mu sync.Mutex // guards the variables below
	var sum part.Tally
	safe := true
	var once sync.Once
	c.Workers.EachFree(func(w *shard.Worker) {
		l := w.Local.(*worker)
		t := l.tallies.Sum(w.Now(), c.Topic, c.Round)
		mu.Lock()
		defer mu.Unlock()
		sum.Merge(t)
		safe = safe && l.player.Safe(c.Topic)
	}, func(blocked []*shard.Worker) {
		if c.awaits(blocked) {
			return
		}
		once.Do(func() {
			mu.Lock()
			defer mu.Unlock()
			switch {
			case c.over():
			case !safe:
				time.AfterFunc(collectEvery, c.sum)
			default:
				c.answer(&sum)
			}
		})
	})
}

// answer sends the sum to the room, with the list of partitions that it contains.
func (c *collecting) answer(sum *part.Tally) {
	var have shard.PartitionSet
	for p := range uint16(shard.Partitions) {
		if owner, ok := c.table.OwnerOf(p); ok && owner == c.Router.Self() && !c.away[p] {
			have.Add(p)
		}
	}
	e := envelope.Pack(envelope.RoomKey(c.Topic), &tally.Tallied{Attempt: c.Attempt, OwnerTerm: c.table.OwnerTerm, Covers: have, Sum: *sum})
	time.AfterFunc(0, func() { _ = c.Router.Route(e) }) // if this is lost, the room asks again
}
