package core

import (
	"context"
	"slices"
	"time"

	"gamed/internal/cluster/agreement"
	"gamed/internal/entity/part"
	"gamed/internal/envelope"
	"gamed/internal/player"
	"gamed/internal/replica"
	"gamed/internal/room"
	"gamed/internal/shard"
	"gamed/internal/state"
	"gamed/protocol"
)

// Install makes a table take effect. One goroutine calls it for all tables, in order. It does not wait for any worker.
func (c *Core) Install(t *shard.Table) {
	c.installing.Lock()
	defer c.installing.Unlock()
	old := c.Router.Table()
	c.unmerged = time.Now()
	switched := !t.Follows(old)
	if switched || len(t.Absorbed) > 0 {
		c.healed = c.unmerged
		c.merging.Store(true)
	}
	if switched { // the other side goes on, and its streams differ from those that the clients here have seen
		c.parting.Add(1)
		defer c.Workers.Each(func(*shard.Worker) {}, func() { c.parting.Add(-1) })
	}
	moved := old.OwnerTerm != t.OwnerTerm || !slices.Equal(old.Nodes, t.Nodes)
	if moved {
		c.owners.Store(nil)
	}
	change := c.Parts.Install(t)
	c.Router.Install(t)
	if moved {
		c.release(t, change.Lost)
		c.build(t, change)
		c.owners.Store(t)
	}
	if switched {
		c.Gateway.SendAway(protocol.CodeMoved, "a split of the network has healed: resume", 50)
	}
	c.ahead.follow(c, time.Now())
	c.Gateway.TableChanged()
	if t.Degraded() {
		c.setDegraded(true)
	}
}

// WithTable calls f if t is still the present table, and reports whether it did. No other table takes effect while f runs.
func (c *Core) WithTable(t *shard.Table, f func()) bool {
	c.installing.Lock()
	defer c.installing.Unlock()
	present := c.Router.Table() == t
	if present {
		f()
	}
	return present
}

// release makes the workers drop the entities that this node does not own any more, and tell the others of the new table.
func (c *Core) release(t *shard.Table, lost []uint16) {
	c.given.Add(float64(len(lost)))
	roles := t.Roles(c.Router.Self())
	mine := func(part uint16) bool { return roles[part] == shard.Owner }
	c.Workers.Each(func(w *shard.Worker) {
		w.Release(mine, t.Has, func(key string, part uint16, s *state.Change) { c.Parts.Put(key, part, s.Sections()) })
	}, func() { c.Parts.Released(lost) })
}

// build builds the entities of partitions that this node has just got. Their timers have to run, and a count needs all players. It goes
// through the partitions of each worker one after the other. An entity that gets a message meanwhile is built at once.
func (c *Core) build(t *shard.Table, change replica.Change) {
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
	for _, parts := range queues {
		c.buildNext(parts, t.Term)
	}
}

func (c *Core) buildNext(parts []uint16, term uint64) {
	if len(parts) == 0 {
		return
	}
	c.Workers.Awaken(c.Parts.Keys(parts[0]), func() {
		c.mu.Lock()
		if c.building[parts[0]] == term {
			delete(c.building, parts[0])
		}
		c.mu.Unlock()
		c.buildNext(parts[1:], term)
	})
}

// Building returns the partitions of this node whose entities are not all built yet.
func (c *Core) Building() map[uint16]bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	parts := make(map[uint16]bool, len(c.building))
	for part := range c.building {
		parts[part] = true
	}
	return parts
}

const (
	mergeWait = 3 * time.Second // the longest time that logins wait for the sessions from the other side of a split
)

// tick does what is due.
func (c *Core) tick(now time.Time) {
	c.Gateway.Sweep(now)
	c.installing.Lock()
	defer c.installing.Unlock()
	c.Parts.Tick(now)
	c.ahead.follow(c, now)
	t, h := c.Router.Table(), agreement.Holdings{Merged: c.holdings.Merged}
	h.Spares, h.Entities = c.Parts.Spares()
	if c.parting.Load() == 0 {
		h.Merged = t.Term
	}
	if c.opt.Store != nil {
		h.Floor = c.opt.Store.Floor()
	}
	if h != c.holdings {
		c.holdings = h
		c.opt.Cluster.SetHoldings(h)
	}
	merged := c.opt.Cluster.Merged(t.Hash)
	if merged || now.Sub(c.healed) > mergeWait {
		c.merging.Store(false)
	}
	down := c.opt.Store != nil && c.opt.Store.IsDown()
	if down {
		c.setDegraded(true)
	}
	if !merged {
		c.unmerged = now
	} else if c.Degraded() && !down && !t.Degraded() && t.Full() {
		c.setDegraded(false)
	}
}

// setDegraded changes the state, and wakes announce.
func (c *Core) setDegraded(on bool) {
	if c.degraded.Swap(on) != on {
		select {
		case c.news <- struct{}{}:
		default:
		}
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
	c.Parts.Linked(name)
	c.Gateway.Linked(name)
	c.Relays.Linked(func(topic string) bool {
		owner, _ := t.OwnerOf(shard.PartitionOf(envelope.RoomKey(topic)))
		return owner.Name == name
	})
	c.Workers.Each(func(w *shard.Worker) {
		w.EachEntity(func(key string, e shard.Entity) bool {
			switch e := e.(type) {
			case *room.Home:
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
