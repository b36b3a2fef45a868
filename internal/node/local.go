package node

import (
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"gamed/game"
	"gamed/internal/cluster/ownership"
	"gamed/internal/envelope"
	"gamed/internal/player"
	"gamed/internal/room"
	"gamed/internal/shard"
	"gamed/internal/tally"
)

// local is this node from the router's point of view: the router gives it everything that is for this node. It implements shard.Local.
type local struct{ n *Node }

// worker is the state that all entities of one worker share.
type worker struct {
	tallies *tally.Set
	player  *player.Local
	room    *room.Local
}

func (n *Node) newWorker() any {
	t := tally.NewSet(n.gate)
	return &worker{tallies: t, player: player.NewLocal(t), room: &room.Local{}}
}

func (n *Node) newEntity(w *shard.Worker, key string) shard.Entity {
	l := w.Local.(*worker)
	if strings.HasPrefix(key, envelope.PlayerPrefix) {
		return player.New(n.players, l.player, key)
	}
	return room.New(n.rooms, l.room, key)
}

// Post implements shard.Local.
func (l local) Post(e *envelope.Envelope) error {
	n := l.n
	if n.parts != nil { // without the lock, because the caller may hold a partition's lock
		return n.workers.Post(e)
	}
	n.installing.RLock() // so that no message overtakes the move of its entity to another node
	if !n.router.Owns(e.Part) {
		n.installing.RUnlock()
		return n.router.Route(e)
	}
	defer n.installing.RUnlock()
	if n.own.busy.Load() {
		if taken, err := n.meets(envelope.NodeID{}, e); taken {
			return err
		}
	}
	return n.workers.Post(e)
}

// Node implements shard.Local.
func (l local) Node(from envelope.NodeID, e *envelope.Envelope) {
	switch e.Kind {
	case envelope.Out:
		l.n.gateway.out(e)
	case envelope.Attach, envelope.Detach, envelope.Push:
		l.n.relays.Handle(e)
	case envelope.Notify:
		if e.Flags&envelope.FlagShared != 0 {
			l.n.players.Shares.Put(time.Now(), e)
			return
		}
		l.notify(e)
	case envelope.Collect:
		l.collect(e)
	case envelope.Replicate:
		l.replicate(from, e)
	case envelope.Handoff:
		l.n.handoff(from, e)
	case envelope.Task:
		l.n.tasks.Handle(e)
	case envelope.WatchWorker:
		l.n.workerWatched(e)
	case envelope.Query:
		l.n.peers.serve(from, e)
	case envelope.Answer:
		l.n.peers.answered(e)
	}
}

// Refused implements shard.Local.
func (l local) Refused(from envelope.NodeID, e *envelope.Envelope, why error) {
	if e.Kind == envelope.Out && e.Offset != 0 {
		conn := e.Conn
		_ = l.n.workers.Tell(e.Key, func(w *shard.Worker, ent shard.Entity) { // a closed worker does nothing; the next owner asks the gateway
			if p, ok := ent.(*player.Entity); ok {
				p.Refused(w, conn)
			}
		})
		return
	}
	if e.Kind == envelope.Attach || e.Kind == envelope.Detach || e.Kind == envelope.Push {
		at := *e
		if at.Payload = nil; e.Kind == envelope.Attach {
			at.Payload = append([]byte(nil), e.Payload...)
		}
		_ = l.n.workers.Tell(envelope.RoomKey(e.Topic), func(w *shard.Worker, ent shard.Entity) { // a closed worker does nothing; its rooms have no members any more
			if h, ok := ent.(*room.Home); ok {
				h.Refused(w, &at)
			}
		})
		return
	}
	if once := e.Kind == envelope.Gone || e.Kind == envelope.Cast && e.Flags&envelope.FlagLeft != 0; once || e.Kind == envelope.Reply && (errors.Is(why, shard.ErrNoLink) || errors.Is(why, shard.ErrNoOwner)) {
		l.n.router.Again(e) // The end of a socket is reported only once, so it must arrive. A caller that waits for a reply may have a new owner that asks again.
		return
	}
	back, toNode, ok := player.Refuse(e, why)
	if !ok {
		return
	}
	if !toNode {
		_ = l.n.router.Route(&back) // if this fails, the caller's deadline ends the call
		return
	}
	if !e.Node.IsZero() {
		from = e.Node
	}
	_ = l.n.router.ToNode(from, &back) // if this fails, the gateway is gone, and the client's socket with it
}

// replicate stores a change of an entity that another node owns, and confirms it to the owner.
func (l local) replicate(from envelope.NodeID, e *envelope.Envelope) {
	if e.Flags&envelope.FlagFill != 0 || e.Event == giving {
		l.n.copied(from, e)
		return
	}
	switch t := l.n.router.Table(); {
	case int(e.Part) >= shard.Partitions, e.Term > t.Term+ownership.TermsAhead:
		l.n.leftOut(from, "change")
		return
	case e.Term < t.PartTerm[e.Part], l.n.router.Owns(e.Part): // sent by an owner that has been replaced
		l.n.leftOut(from, "change")
		return
	case ownership.Strange(t, l.n.router.Self(), from, e.Part):
		return
	}
	if !l.n.copies.Apply(e) {
		return // an earlier change is missing, so the owner sends the whole state again
	}
	a := envelope.Envelope{Kind: envelope.Acked, Part: e.Part, Term: e.Term, Conn: e.Conn, Key: e.Key, Ref: e.Ref, Flags: e.Flags & envelope.FlagMore}
	_ = l.n.cluster.Send(from, &a) // if this is lost, the owner asks again
}

// notify delivers a room's notice to all members whose player entities are on this node. Players that are just moving here get it when
// they arrive.
func (l local) notify(e *envelope.Envelope) {
	if l.n.own.busy.Load() {
		l.n.step(ownership.Notice{Env: e})
	}
	l.tell(e)
}

// tell delivers a notice to the players that have not received it yet.
func (l local) tell(e *envelope.Envelope) {
	topic, event, seq := e.Topic, e.Event, e.Offset
	payload := append(game.Payload(nil), e.Payload...)
	l.n.workers.Each(func(w *shard.Worker) {
		w.Local.(*worker).player.Notify(w, topic, event, seq, payload)
	}, nil)
}

// collect answers a room that collects the tallies of a round. It closes the round for all partitions of this node and sends the sum to
// the room. It first waits until all members here have received the room's earlier notices, and until the copies have everything that is
// in the sum.
//
// With FlagResume, the room only prepares another attempt. Then players that have moved here since the last attempt may add to the round
// again.
func (l local) collect(e *envelope.Envelope) {
	if e.Flags&envelope.FlagResume != 0 {
		l.n.gate.Begin(time.Now(), e.Topic, e.Event, e.Ref)
		return
	}
	if e.Flags&envelope.FlagConfirm != 0 {
		a := envelope.Envelope{Kind: envelope.Tallied, Flags: envelope.FlagConfirm, Key: strings.Clone(e.Key), Topic: strings.Clone(e.Topic), Event: strings.Clone(e.Event), Ref: e.Ref}
		now := time.Now()
		l.n.settle(&a, now, now.Add(e.TTL))
		return
	}
	c := &collecting{n: l.n, key: strings.Clone(e.Key), topic: e.Topic, round: e.Event, ref: e.Ref, heard: e.Offset, until: time.Now().Add(max(collectWait, e.TTL))}
	c.begin()
}

// settleEvery is how often a node checks whether the calls that a Collect waits for have been answered.
const settleEvery = 10 * time.Millisecond

// settle tells the room when this node has no open call for the topic that came before the given moment.
func (n *Node) settle(a *envelope.Envelope, before, until time.Time) {
	switch now := time.Now(); {
	case !n.gateway.waits(a.Topic, before):
		_ = n.router.Route(a) // if this is lost, the room asks again
	case now.Before(until) && n.ctx.Err() == nil:
		time.AfterFunc(settleEvery, func() { n.settle(a, before, until) })
	}
}

// collecting is the work on one Collect. The sum must count each partition once, so it is made with one table. If the table changes
// meanwhile, the node does not answer, and the room asks again.
type collecting struct {
	n                 *Node
	key, topic, round string
	ref, heard        uint64
	until             time.Time
	table             *shard.Table
	away              map[uint16]bool // partitions that were still moving here at the beginning; the sum does not contain them
}

// collectWait is how long a node waits for its members and copies, unless the room allows more. After that it does not answer, and the
// room asks again. collectEvery is the time between two checks.
const (
	collectWait  = 900 * time.Millisecond
	collectEvery = 2 * time.Millisecond
)

func (c *collecting) over() bool {
	return c.n.router.Table() != c.table && c.table != nil || time.Now().After(c.until) || c.n.ctx.Err() != nil
}

// begin waits until all members have received the room's notices. Then it closes the round, so that no worker adds to it any more, and
// continues with sum.
func (c *collecting) begin() {
	if c.over() {
		return
	}
	n := c.n
	n.installing.RLock() // so that the workers have exactly the players of this table
	defer n.installing.RUnlock()
	c.table, c.away = n.router.Table(), n.away()
	var deaf atomic.Bool
	var once sync.Once
	n.workers.EachFree(func(w *shard.Worker) {
		if !w.Local.(*worker).player.Heard(c.topic, c.heard) {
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
			case n.gate.Close(time.Now(), c.topic, c.round, c.ref, c.table.Term, c.away):
				time.AfterFunc(0, c.sum) // on another goroutine: this one may hold a worker's lock
			}
		})
	})
}

// awaits reports whether one of these blocked workers may have something for the sum. Only then the sum has to wait for it.
func (c *collecting) awaits(blocked []*shard.Worker) bool {
	return slices.ContainsFunc(blocked, func(w *shard.Worker) bool {
		l := w.Local.(*worker)
		return l.player.Has(c.topic) || l.tallies.Has(c.topic, c.round)
	})
}

// sum adds the tallies of all workers and answers.
func (c *collecting) sum() {
	n := c.n
	n.installing.RLock()
	defer n.installing.RUnlock()
	if c.over() {
		return
	}
	var mu sync.Mutex // guards the variables below
	var sum game.Tally
	safe := true
	var once sync.Once
	n.workers.EachFree(func(w *shard.Worker) {
		l := w.Local.(*worker)
		t := l.tallies.Sum(w.Now(), c.topic, c.round)
		mu.Lock()
		defer mu.Unlock()
		tally.Merge(&sum, t)
		safe = safe && l.player.Safe(c.topic)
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
func (c *collecting) answer(sum *game.Tally) {
	var have room.Coverage
	for p := range uint16(shard.Partitions) {
		if owner, ok := c.table.OwnerOf(p); ok && owner == c.n.router.Self() && !c.away[p] {
			have.Add(p)
		}
	}
	a := envelope.Envelope{Kind: envelope.Tallied, Key: c.key, Topic: c.topic, Event: c.round, Ref: c.ref, Offset: c.table.Term,
		Payload: room.AppendTallied(nil, &have, sum)}
	time.AfterFunc(0, func() { _ = c.n.router.Route(&a) }) // if this is lost, the room asks again
}
