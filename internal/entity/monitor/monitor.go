// Package monitor tells an entity once when a player, room, node or worker that it watches is gone.
//
// Each entity has a [Set]: what it watches, and which entities watch it. Example: a room watches Ann.
//
//	room: Watch            the watch becomes part of the room's state
//	room: Ask              → watch  sent to Ann's entity, and again every 30 s
//	ann:  Watched          → down without a reason: she is there. Her entity remembers the room for 100 s
//	ann:  Ended            → down with the reason, when her session ends
//	room: Heard, then Due  the room's handler is told. The watch ends in the same change as what the handler did
//
// Messages may be lost. Therefore the answer has the number of the watched entity's life, which is new each time that the entity begins
// anew. The watcher sends this number when it asks again. If the entity ended and came back meanwhile, the numbers differ, and the
// watcher learns of the end. So the news may be late, but it is never missed, and never reported twice.
package monitor

import (
	"math/rand/v2"
	"slices"
	"time"

	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/internal/state"
)

// Set is what one entity watches, and which entities watch it. It belongs to one goroutine. The methods that only read accept a nil Set,
// which is empty.
type Set struct {
	mine    []*watch
	soonest time.Time // nothing is due before it
	them    []watcher
	life    uint64 // the number of the entity's present life, see Life; 0: it has none
}

type watch struct {
	storedWatch
	ref uint64

	at    shard.NodeID // the owner of the watched entity when it answered last, or when it was asked first; zero: not known
	term  uint64       // the term of its partition when it was asked last
	asked int          // questions since the last answer
	next  time.Time
}

// storedWatch is the section of a watch.
type storedWatch struct {
	Scope    string          `msgpack:"scope"`
	Player   string          `msgpack:"player"`
	Topic    string          `msgpack:"topic"`
	Node     envelope.NodeID `msgpack:"node"` // the watched node, or that of the watched worker; zero: Player or Topic is watched
	Worker   int             `msgpack:"worker"`
	OnWorker bool            `msgpack:"on_worker"` // a worker is watched, not the node itself
	Reason   part.DownReason `msgpack:"reason"`    // not empty: the watch is over, and the game part still has to be told
	Life     uint64          `msgpack:"life"`      // the life of the watched entity or worker; 0: it has not answered yet
}

func (w *watch) of() part.Address { return part.Address{Player: w.Player, Topic: w.Topic} }

func (w *watch) partition() uint16 { return shard.PartitionOf(envelope.KeyOf(w.of())) }

type watcher struct {
	Key   string `msgpack:"key"`
	Ref   uint64 `msgpack:"ref"`
	until time.Time
}

// A watch is repeated until it is answered: after a second, then after twice as long each time. After an answer it is renewed every
// renewEvery. A watcher that has not asked for keepFor is forgotten. An entity has at most maxWatchers.
const (
	askEvery    = time.Second
	renewEvery  = 30 * time.Second
	keepFor     = 100 * time.Second
	maxWatchers = 4096
)

// Len returns the number of watches.
func (s *Set) Len() int {
	if s == nil {
		return 0
	}
	return len(s.mine)
}

// Watch begins to watch what e names. e is an EffectMonitor or EffectMonitorWorker. scope is the topic of the player part that asked for
// it; a room's is empty.
func (s *Set) Watch(c *state.Change, t *shard.Table, scope string, e *part.Effect) {
	w := &watch{ref: e.Ref, storedWatch: storedWatch{Scope: scope, Player: e.Address.Player, Topic: e.Address.Topic, Worker: e.Worker,
		OnWorker: e.Kind == part.EffectMonitorWorker}}
	if e.Name != "" || w.OnWorker {
		w.Node.Name = e.Name
		if i := slices.IndexFunc(t.Nodes, func(n shard.NodeID) bool { return n.Name == e.Name }); i >= 0 && w.Worker >= 0 {
			w.Node = t.Nodes[i]
		} else {
			w.Reason = part.DownNoProc
		}
	}

	s.mine = append(s.mine, w)
	s.soonest = time.Time{}
	w.record(c)
}

// Unwatch ends a watch of a part. The part gets no Down for it afterwards.
func (s *Set) Unwatch(c *state.Change, key, scope string, ref uint64, out Outbox) {
	if s == nil {
		return
	}
	if i := s.find(ref); i >= 0 && s.mine[i].Scope == scope {
		if w := s.mine[i]; w.asks() {
			w.send(key, true, out)
		}
		s.take(c, i)
	}
}

// Forget ends all watches of a part.
func (s *Set) Forget(c *state.Change, key, scope string, out Outbox) {
	for i := s.Len() - 1; i >= 0; i-- {
		if w := s.mine[i]; w.Scope == scope {
			s.Unwatch(c, key, scope, w.ref, out)
		}
	}
}

func (s *Set) find(ref uint64) int {
	return slices.IndexFunc(s.mine, func(w *watch) bool { return w.ref == ref })
}

func (s *Set) take(c *state.Change, i int) {
	c.Delete(sectionOf(s.mine[i].ref))
	s.mine = slices.Delete(s.mine, i, i+1)
}

// asks reports whether the watch needs messages. A watched node does not: the table tells whether it is there.
func (w *watch) asks() bool { return w.Reason == "" && (w.Node.Name == "" || w.OnWorker) }

// Outbox sends the messages of a watch.
type Outbox interface {
	Route(e *envelope.Envelope)
	ToNode(n envelope.NodeID, e *envelope.Envelope)
}

// send asks the watched entity or worker to register key as a watcher.
func (w *watch) send(key string, isOver bool, out Outbox) {
	m := Watch{Watcher: key, Ref: w.ref, Life: w.Life, IsOver: isOver}
	if w.OnWorker {
		out.ToNode(w.Node, envelope.Pack("", &WatchWorker{m, uint64(w.Worker)}))
		return
	}
	out.Route(envelope.Pack(envelope.KeyOf(w.of()), &m))
}

// Tables returns the table in force.
type Tables interface{ Table() *shard.Table }

// Ask sends the questions that are due: are you there? next is when Ask and Due have something to do again; ok is false if they never do.
// key is the asking entity's.
func (s *Set) Ask(c *state.Change, now time.Time, tables Tables, key string, out Outbox) (next time.Time, ok bool) {
	if s.Len() == 0 {
		return next, false
	}
	if s.soonest.After(now) {
		return s.soonest, true
	}

	t := tables.Table()
	s.soonest = now.Add(renewEvery)
	for _, w := range s.mine {
		asks := w.asks()
		if asks && !w.next.After(now) {
			w.ask(c, now, t, key, out)
		}
		if (asks || w.Reason != "") && w.next.Before(s.soonest) {
			s.soonest = w.next
		}
	}
	return s.soonest, true
}

func (w *watch) ask(c *state.Change, now time.Time, t *shard.Table, key string, out Outbox) {
	if !w.OnWorker {
		owner, ok := t.OwnerOf(w.partition())
		if !ok {
			w.over(c, part.DownNoConnection)
			w.next = now
			return
		}
		if w.at.IsZero() && w.Life == 0 {
			w.at = owner
		}
		w.term = t.PartitionTerm[w.partition()]
	}

	w.next = now.Add(min(askEvery<<min(w.asked, 8), renewEvery))
	w.asked++
	w.send(key, false, out)
}

func (w *watch) over(c *state.Change, why part.DownReason) {
	w.Reason = why
	w.next = time.Time{}
	w.record(c)
}

// Heard handles the answer of the watched entity or worker. An entity that is not there, and whose owner is gone, counts as lost with
// that node (DownNoConnection).
func (s *Set) Heard(c *state.Change, now time.Time, tables Tables, m *Down) {
	if s == nil {
		return
	}

	i := s.find(m.Ref)
	if i < 0 || s.mine[i].Reason != "" {
		return
	}

	w, t := s.mine[i], tables.Table()
	switch why := m.Reason; {
	case w.Life != 0 && m.Life != w.Life: // the answer is about another life than the watched one
	case why != "":
		isOwnerGone := !w.at.IsZero() && !t.Has(w.at)
		if isOwnerGone && (why == part.DownNoProc || why == part.DownEnded) {
			why = part.DownNoConnection
		}
		w.over(c, why)
		s.soonest = time.Time{}

	default:
		w.asked, w.next = 0, now.Add(renewEvery)
		if !w.OnWorker {
			w.at, _ = t.OwnerOf(w.partition())
		}
		if w.Life == 0 {
			w.Life = m.Life
			w.record(c)
		}
	}
}

// Due removes a watch that is over and returns it. The caller tells its part now. If the part's handler fails, the caller puts the watch
// back with Again.
func (s *Set) Due(c *state.Change, now time.Time) (scope string, d part.Down, ok bool) {
	if s.Len() == 0 || s.soonest.After(now) {
		return "", d, false
	}
	for i, w := range s.mine {
		if w.Reason != "" && !w.next.After(now) {
			s.take(c, i)
			return w.Scope, part.Down{Ref: w.ref, Of: w.of(), Node: w.Node.Name, Worker: w.Worker, Reason: w.Reason}, true
		}
	}
	return "", d, false
}

// Again puts a watch back whose part could not be told. Due returns it again at the time at.
func (s *Set) Again(c *state.Change, scope string, d part.Down, at time.Time) {
	w := &watch{ref: d.Ref, next: at, storedWatch: storedWatch{Scope: scope, Player: d.Of.Player, Topic: d.Of.Topic,
		Node: envelope.NodeID{Name: d.Node}, Worker: d.Worker, OnWorker: d.Worker != 0, Reason: d.Reason}}
	s.mine = append(s.mine, w)
	w.record(c)
}

// Rebase compares the watches with a new table. Nodes that are not in the table are gone. Entities that have another owner now are asked
// whether they are there.
func (s *Set) Rebase(c *state.Change, t *shard.Table) {
	if s == nil {
		return
	}

	for _, w := range s.mine {
		switch {
		case w.Reason != "":
		case w.Node.Name == "":
			if _, isOwned := t.OwnerOf(w.partition()); !isOwned || w.term != t.PartitionTerm[w.partition()] {
				w.next = time.Time{}
				w.asked = 0
			}
		case !t.Has(w.Node):
			why := part.DownEnded
			if slices.ContainsFunc(t.Missing, func(m shard.Missing) bool { return m.ID == w.Node }) {
				why = part.DownNoConnection
			}
			w.over(c, why)
		}
	}
	s.soonest = time.Time{}
}

// Life returns the number of the entity's present life. The first call makes it, and records it in the entity's state. The life ends with
// Ended.
func (s *Set) Life(c *state.Change) uint64 {
	if s.life == 0 {
		s.life = 1 + rand.Uint64N(1<<62)
		s.recordLife(c)
	}
	return s.life
}

// Lives reports whether Life has made a number whose life has not ended.
func (s *Set) Lives() bool { return s != nil && s.life != 0 }

// Watched handles the question of an entity that watches this one, and returns the answer. life is the present life; 0: the entity is not
// there. If down is not empty, the entity counts as down for this reason although it is there. ok is false if there is nothing to answer.
func (s *Set) Watched(now time.Time, m *Watch, life uint64, down part.DownReason) (answer Down, ok bool) {
	i := slices.IndexFunc(s.them, func(w watcher) bool { return w.Ref == m.Ref && w.Key == m.Watcher })
	if m.IsOver {
		if i >= 0 {
			s.them = slices.Delete(s.them, i, i+1)
		}
		return answer, false
	}

	answer = Down{Ref: m.Ref, Life: m.Life}
	switch {
	case m.Life != 0 && m.Life != life:
		answer.Reason = part.DownEnded
	case life == 0:
		answer.Reason = part.DownNoProc
	case down != "":
		answer.Reason = down
	case i >= 0:
		s.them[i].until = now.Add(keepFor)
		answer.Life = life

	default:
		if len(s.them) >= maxWatchers {
			s.them = slices.DeleteFunc(s.them, func(w watcher) bool { return w.until.Before(now) })
		}
		if len(s.them) >= maxWatchers {
			answer.Reason = part.DownBusy
			break
		}
		s.them = append(s.them, watcher{Key: m.Watcher, Ref: m.Ref, until: now.Add(keepFor)})
		answer.Life = life
	}
	return answer, true
}

// Ended tells the watchers that the entity is down, and ends its life. life is the number that the caller gives to Watched.
func (s *Set) Ended(c *state.Change, life uint64, why part.DownReason, send func(*envelope.Envelope)) {
	if s == nil {
		return
	}
	for _, w := range s.them {
		send(envelope.Pack(w.Key, &Down{Ref: w.Ref, Life: life, Reason: why}))
	}

	s.them = nil
	if s.life != 0 {
		s.life = 0
		c.Delete(lifeSection)
	}
}

// Quarantined tells the watchers that the entity is down because of its quarantine. Its life does not end: the entity continues later.
func (s *Set) Quarantined(life uint64, send func(*envelope.Envelope)) {
	if s != nil {
		keep := s.life
		s.life = 0
		s.Ended(nil, life, part.DownQuarantined, send)
		s.life = keep
	}
}
