package core

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"gamed/internal/cluster/consensus"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/player"
	"gamed/internal/replica"
	"gamed/internal/room"
	"gamed/internal/shard"
	"gamed/internal/state"
	"gamed/internal/wait"
	"gamed/protocol"
)

// Install makes a table take effect. One goroutine calls it for all tables, in order. It does not wait for any worker.
func (c *Core) Install(t *shard.Table) {
	c.installing.Lock()
	defer c.installing.Unlock()

	old := c.Router.Table()
	hasParted := old.IsCutOff && !t.IsCutOff || !t.Follows(old) // the clients here have seen states that do not count any more
	hasOtherNodes := !slices.Equal(old.Nodes, t.Nodes) || old.IsCutOff != t.IsCutOff
	moved := old.OwnerTerm != t.OwnerTerm || hasOtherNodes || hasParted
	c.isCutOff.Store(old.IsCutOff || t.IsCutOff)
	defer c.isCutOff.Store(t.IsCutOff)

	if moved {
		c.owners.Store(nil)
	}

	change := c.Partitions.Install(t)
	c.Router.Install(t)
	if moved {
		c.release(t, change.Lost, hasOtherNodes || hasParted)
		c.build(t, change, hasOtherNodes)
		c.owners.Store(t)
	}

	if hasParted {
		c.Gateway.SendAway(protocol.CodeMoved, "a split of the network has healed: resume", 50)
	}

	c.ahead.follow(c, time.Now())
	c.Gateway.TableChanged()
	if t.Degraded() || t.IsCutOff {
		c.setDegraded(true)
	}
}

// Clear is replica.Partitions.Clear, between two tables.
func (c *Core) Clear(files func() error) (isCleared bool, err error) {
	c.installing.Lock()
	defer c.installing.Unlock()
	return c.Partitions.Clear(files)
}

// release makes the workers drop the entities that this node does not own any more, and tell the others of the new table.
func (c *Core) release(t *shard.Table, lost []uint16, hasOtherNodes bool) {
	c.given.Add(float64(len(lost)))
	var stopped shard.PartitionSet // a partition that starts from the store is lost, even if this node gets it again
	for _, part := range lost {
		stopped.Add(part)
	}

	mine := func(part uint16) bool {
		owner, _ := t.OwnerOf(part)
		return owner == c.Router.Self() && !stopped.Has(part)
	}
	c.Workers.Each(func(w *shard.Worker) {
		w.Release(mine, t.Has, hasOtherNodes, func(key string, part uint16, s *state.Change) { c.Partitions.Put(key, part, s.Sections()) })
	}, func() { c.Partitions.Released(lost) })
}

// build builds the entities of partitions that this node has just got. Their timers have to run, and a count needs all players. It goes
// through the partitions of each worker one after the other. An entity that gets a message meanwhile is built at once.
func (c *Core) build(t *shard.Table, change replica.Change, hasOtherNodes bool) {
	c.taken.Add(float64(len(change.Gained)))
	queues := make([][]uint16, c.Workers.Len())
	c.mu.Lock()
	for _, part := range change.Lost {
		delete(c.building, part)
	}
	for _, part := range change.Gained {
		c.building[part] = t.Term
		queues[int(part)%len(queues)] = append(queues[int(part)%len(queues)], part)
	}
	c.mu.Unlock()

	done := func() {}
	if hasOtherNodes {
		done = c.beginTakeOver(len(queues))
	}
	for _, parts := range queues {
		c.buildNext(parts, t.Term, done)
	}
}

// maxTakeOver is the longest time for which a take-over holds other work back.
const maxTakeOver = time.Second

// beginTakeOver holds back new copies and the push "degraded", because players wait for the entities of a lost node. That lasts until each
// queue has called done, and then as long again: the calls that have piled up come next. With few entities it is over in milliseconds.
func (c *Core) beginTakeOver(queues int) (done func()) {
	began := time.Now()
	built := new(atomic.Int64)
	latest := new(began.Add(maxTakeOver))
	c.takeOver.Store(latest)
	return func() {
		if built.Add(1) == int64(queues) {
			c.takeOver.CompareAndSwap(latest, new(began.Add(min(2*time.Since(began), maxTakeOver))))
		}
	}
}

func (c *Core) isTakingOver() bool {
	end := c.takeOver.Load()
	return end != nil && time.Now().Before(*end)
}

func (c *Core) buildNext(parts []uint16, term uint64, done func()) {
	if len(parts) == 0 {
		done()
		return
	}

	c.Workers.Awaken(c.Partitions.Keys(parts[0]), func() {
		c.mu.Lock()
		if c.building[parts[0]] == term {
			delete(c.building, parts[0])
		}
		c.mu.Unlock()
		c.buildNext(parts[1:], term, done)
	})
}

// Building returns the partitions of this node whose entities are not all built yet.
func (c *Core) Building() map[uint16]bool {
	parts := c.Partitions.Unread() // a partition that has been read has all its entities built, or waiting in the workers' mailboxes
	c.mu.Lock()
	defer c.mu.Unlock()
	for part := range c.building {
		parts[part] = true
	}
	return parts
}

// tick does what is due.
func (c *Core) tick(now time.Time) {
	c.Gateway.Sweep(now)
	c.installing.Lock()
	defer c.installing.Unlock()

	if entities := c.Partitions.Tick(now); entities != c.entities {
		c.entities = entities
		c.opt.Cluster.Tell(consensus.Load{Entities: entities})
	}

	c.ahead.follow(c, now)
	switch t := c.Router.Table(); {
	case c.Partitions.StoreFailure() != nil:
		c.setDegraded(true)
	case c.Degraded() && !t.IsCutOff:
		c.setDegraded(t.Degraded() || !t.Full())
	}
}

// setDegraded changes the state, and wakes announce.
func (c *Core) setDegraded(on bool) {
	if c.degraded.Swap(on) != on {
		wait.Offer(c.news)
	}
}

// announce tells the clients of this node when it becomes degraded, and when that ends. The gateway sends it, because a new owner does not
// know yet which players are connected.
//
// It needs its own goroutine. Writing to all sockets can take a second, and the goroutine that installs tables also renews the lease.
func (c *Core) announce(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-c.news:
			for c.isTakingOver() && wait.Sleep(ctx, replica.FeedEvery) {
			}
			c.Gateway.SendAll(ctx, protocol.AppendPush(nil, "", 0, "degraded", part.NewMap().Bool("on", c.Degraded()).Payload()))
		}
	}
}

// Linked is called when there is a new link to a node. It repairs what the old link may have lost:
//   - Changes, HELLOs and calls without an answer are sent again.
//   - Players' own streams and rooms' streams that come from that node continue where they stopped.
//   - Rooms and players on this node check their sockets on that node.
func (c *Core) Linked(name string) {
	t := c.Router.Table()
	c.Partitions.Linked(name)
	c.Gateway.Linked(name)
	c.Relays.Linked(func(topic string) bool {
		owner, _ := t.OwnerOf(shard.PartitionOf(envelope.RoomKey(topic)))
		return owner.Name == name
	})

	c.Workers.Each(func(w *shard.Worker) {
		w.EachEntity(func(key string, e shard.Entity) bool {
			switch e := e.(type) {
			case *room.Entity:
				w.With(key, func(shard.Entity) { e.Linked(w, name) })
			case *player.Entity:
				if e.PassedTo(name) {
					w.With(key, func(shard.Entity) { e.Unlinked(w, name) })
				}
				if e.On(name) {
					w.With(key, func(shard.Entity) { e.Linked(w) })
				}
			}
			return true
		})
	}, nil)
}
