package core

import (
	"bytes"
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"gamed/internal/entity/monitor"
	"gamed/internal/envelope"
	"gamed/internal/player"
	"gamed/internal/repeat"
	"gamed/internal/replica"
	"gamed/internal/room"
	"gamed/internal/shard"
	"gamed/internal/state"
)

// asideBox keeps the states of entities from the losing side of a split, until their owners have the commands in them (rule 6).
//
// Example: a split heals, and the other side's table takes this node in. The owners' states replace the node's own.
// But players were also served here during the split, and their commands are only in the replaced states. So the node keeps these states
// aside. It sends each one to the entity's new owner, again and again until the owner confirms it.
//
// An envelope of kind Aside carries a piece of such a state: Key, Conn (the state's number), Ref (the piece's number, from 1), FlagMore and
// Payload. With FlagConfirm it is the owner's confirmation.
type asideBox struct {
	arrived chan *asideState // complete states that wait for mergeAll

	mu     sync.Mutex // guards the fields below
	last   uint64
	states map[uint64]*asideState       // of this node, by number
	coming map[shard.NodeID]*asideState // the state that each node is sending here
}

// asideState is a state on its way to its owner.
type asideState struct {
	key      string
	sections state.Sections
	from     shard.NodeID
	number   uint64
	pieces   uint64       // sent or received so far
	bytes    int          // received so far
	cut      state.Cutter // what is left to send
	due      time.Time    // when it is sent again, or when its pieces are dropped
	term     uint64       // of the owner that it was last sent to
	attempts int          // how often it was sent in this term
}

// patience returns how long the confirmation may take: a second, and four more for each MiB of commands. It doubles with each
// attempt, twice at most. Otherwise an overloaded owner would spend its time on states that it has merged already.
func (s *asideState) patience() time.Duration {
	return (asideAgain + time.Duration(len(s.sections[repeat.Section]))*4*time.Microsecond) << min(s.attempts, 2)
}

const (
	asideAgain  = time.Second // a state that is not confirmed after this time is sent again
	asidePiece  = 64 << 10    // bytes
	asideAtOnce = 1024        // states sent in one tick
	asideWindow = 4 << 20     // bytes of commands that wait for their confirmation. More would only queue up in front of the players' calls
	maxArrived  = 4096
	safeEvery   = 10 * time.Millisecond // how often whenSafe looks
)

// put keeps the state of an entity if it has commands, watchers or a connected client. ran says that this node was its owner.
func (b *asideBox) put(key string, s state.Sections, ran bool) {
	if !repeat.Fresh(s, nil) && !(ran && player.Connected(key, s)) && !new(monitor.Set).Lacks(s) {
		return
	}
	// A deep copy, because the original stays as a spare state and may run again.
	s = s.Change().Sections()
	if !ran { // only the owner's state brings the session, so that it comes once
		repeat.Find(s)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.last++
	b.states[b.last] = &asideState{key: key, sections: s, number: b.last}
}

func (b *asideBox) empty() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.states) == 0
}

// due returns the states to send now. One that was sent only in part comes first.
func (b *asideBox) due(now time.Time, t *shard.Table) (list []*asideState) {
	b.mu.Lock()
	defer b.mu.Unlock()
	maps.DeleteFunc(b.coming, func(_ shard.NodeID, s *asideState) bool { return now.After(s.due) })
	room := asideWindow
	for _, s := range b.states {
		if s.term != t.PartTerm[shard.PartitionOf(s.key)] {
			s.due, s.attempts = now, 0
		} else if now.Before(s.due) {
			room -= len(s.sections[repeat.Section])
		}
	}
	for _, s := range b.states {
		if s.pieces > 0 || room > 0 && len(list) < asideAtOnce && !now.Before(s.due) {
			room -= len(s.sections[repeat.Section])
			list = append(list, s)
		}
	}
	slices.SortFunc(list, func(x, y *asideState) int {
		return cmp.Or(cmp.Compare(y.pieces, x.pieces), cmp.Compare(x.number, y.number))
	})
	return list
}

// sendAsides sends states to their owners, as far as the links have room.
func (c *Core) sendAsides(now time.Time) {
	full := map[shard.NodeID]bool{}
	t := c.Router.Table()
	for _, s := range c.aside.due(now, t) {
		part := shard.PartitionOf(s.key)
		owner, more := t.OwnerOf(part)
		s.term = t.PartTerm[part]
		for more {
			if waits, _ := c.opt.Cluster.Backlog(owner); full[owner] || waits > 4*fillWindow {
				full[owner] = true
				break
			}
			if s.pieces++; s.pieces == 1 {
				s.cut = s.sections.Change().Cut(asidePiece)
			}
			e := envelope.Envelope{Kind: envelope.Aside, Key: s.key, Conn: s.number, Ref: s.pieces}
			if e.Payload, more = s.cut.Next(nil); more {
				e.Flags = envelope.FlagMore
			}
			more = c.Router.ToNode(owner, &e) == nil && more
		}
		if !more {
			s.pieces, s.cut, s.due = 0, state.Cutter{}, now.Add(s.patience())
			s.attempts++
		}
	}
}

// receiveAside handles a piece of a state, or the confirmation of one. Whatever it drops is sent again.
func (c *Core) receiveAside(from shard.NodeID, e *envelope.Envelope) {
	b := &c.aside
	b.mu.Lock()
	defer b.mu.Unlock()
	if e.Flags&envelope.FlagConfirm != 0 {
		delete(b.states, e.Conn)
		return
	}
	s := b.coming[from]
	delete(b.coming, from)
	if e.Ref == 1 {
		s = &asideState{key: strings.Clone(e.Key), sections: state.Sections{}, from: from, number: e.Conn}
	}
	if s == nil || s.number != e.Conn || s.pieces+1 != e.Ref {
		return
	}
	s.pieces, s.bytes, s.due = e.Ref, s.bytes+len(e.Payload), time.Now().Add(apartFor)
	if _, err := s.sections.Adopt(bytes.Clone(e.Payload)); err != nil || s.bytes > 2*replica.MaxState {
		return
	}
	if e.Flags&envelope.FlagMore != 0 {
		b.coming[from] = s
		return
	}
	select {
	case b.arrived <- s:
	default:
	}
}

// mergeAll merges the states that arrive, until ctx ends. It has a goroutine of its own, because it may have to wait for the store.
func (c *Core) mergeAll(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case s := <-c.aside.arrived:
			c.merge(s)
		}
	}
}

// merge lets an entity repeat the commands that it executed on the other side. The sender may forget them when every copy has the result.
func (c *Core) merge(s *asideState) {
	if !c.Parts.Owns(shard.PartitionOf(s.key)) || c.opt.Store != nil && c.opt.Store.Bring(s.key) != nil {
		return
	}
	join := room.Join
	if _, ok := envelope.PlayerOf(s.key); ok {
		join = player.Join
	}
	done := false // used on the worker alone; it stays false if the partition has moved meanwhile
	known := func(e shard.Entity) bool {
		done = !e.(commanded).Lacks(s.sections)
		return done
	}
	_ = c.Workers.Remake(s.key, known, func(mine state.Sections) state.Sections { // an error means that this node stops
		done = true
		c.merged.Inc()
		return join(mine, s.sections)
	})
	_ = c.Workers.Tell(s.key, func(*shard.Worker, shard.Entity) {
		if done {
			c.whenSafe(s.key, time.Now().Add(apartFor), func() {
				_ = c.Router.ToNode(s.from, &envelope.Envelope{Kind: envelope.Aside, Flags: envelope.FlagConfirm, Conn: s.number})
			})
		}
	})
}

// whenSafe calls f as soon as every copy has all that an entity of this node has done up to now. After until it gives up.
func (c *Core) whenSafe(key string, until time.Time, f func()) {
	safe := c.Parts.Safe(shard.PartitionOf(key))
	var look func()
	look = func() {
		if safe() {
			f()
		} else if time.Now().Before(until) && !c.closed.Load() {
			time.AfterFunc(safeEvery, look)
		}
	}
	look()
}

// commanded is an entity that keeps its last commands, so that they can be executed again after a split.
type commanded interface {
	Lacks(theirs state.Sections) bool
	KeepsMany() bool
	ForgetCommands(w *shard.Worker)
}

// forgetCommands makes the entities with many kept commands drop them, because every copy has their results by now. The other entities
// drop theirs with the next command; otherwise this would wake up every entity of the node.
func (c *Core) forgetCommands() {
	c.commands.SetApart(false)
	c.Workers.Each(func(w *shard.Worker) {
		w.EachEntity(func(key string, e shard.Entity) bool {
			if x := e.(commanded); x.KeepsMany() {
				w.With(key, func(shard.Entity) { x.ForgetCommands(w) })
			}
			return true
		})
	}, nil)
}
