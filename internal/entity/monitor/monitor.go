// Package monitor notifies an entity once when a player, room, node or worker that it watches is gone.
//
// Each entity has a [Set]: what it watches, and which entities watch it. Example: a room watches Ann.
//
//	room: Watch                the watch becomes part of the room's state
//	room: SendDueProbes        → watch  sent to Ann's entity, and again every 30 s
//	ann:  HandleWatch          → down without a reason: she is there. Her entity remembers the room for 100 s
//	ann:  ReportEnd            → down with the reason, when her session ends
//	room: HandleDown, TakeDue  the room's handler is told. The watch ends in the same change as what the handler did
//
// Messages may be lost. Therefore the reply has the number of the watched entity's life, which changes each time the entity is recreated.
// The watcher sends this number with each later probe. If the entity ended and came back meanwhile, the numbers differ, and the watcher
// learns of the end. So the report may be late, but it is never missed, and never reported twice.
package monitor

import (
	"slices"
	"time"

	"gamed/internal/base/sched"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/internal/shard/resend"
	"gamed/internal/store/state"
)

// Set is what one entity watches, and which entities watch it. It belongs to one goroutine. The methods that only read accept a nil Set,
// which is empty.
type Set struct {
	watches     []*watch
	nextDue     time.Time // nothing is due before it
	watchers    []watcher
	incarnation uint64 // the number of the entity's current life, see Life; 0: it has none
}

type watch struct {
	storedWatch
	ref uint64

	owner shard.NodeID // the owner of the watched entity when it answered last, or when it was asked first; zero: not known
	term  uint64       // the term of its partition when it was asked last
	timer resend.Timer // delays the next probe or report; if it is stopped, that happens at once
}

// storedWatch is the persisted form of a watch.
type storedWatch struct {
	Scope    string          `msgpack:"scope"`
	Player   string          `msgpack:"player"`
	Topic    string          `msgpack:"topic"`
	Node     envelope.NodeID `msgpack:"node"` // the watched node, or that of the watched worker; zero: Player or Topic is watched
	Worker   int             `msgpack:"worker"`
	OnWorker bool            `msgpack:"on_worker"` // a worker is watched, not the node itself
	Reason   part.DownReason `msgpack:"reason"`    // not empty: the watch is over, and the game part still has to be told
	Life     uint64          `msgpack:"life"`      // the incarnation of the watched entity or worker; 0: it has not replied yet
}

func (w *watch) targetAddress() part.Address { return part.Address{Player: w.Player, Topic: w.Topic} }

func (w *watch) targetPartition() uint16 { return shard.PartitionOf(envelope.KeyOf(w.targetAddress())) }

type watcher struct {
	Key       string `msgpack:"key"`
	Ref       uint64 `msgpack:"ref"`
	expiresAt time.Time
}

// A watch is retried with exponential backoff, starting at one second, until it gets a reply. After that it is renewed every renewEvery. A
// watcher expires after watcherTTL without a renewal. An entity has at most maxWatchers.
const (
	renewEvery  = 30 * time.Second
	watcherTTL  = 100 * time.Second
	maxWatchers = 4096
)

// Len returns the number of watches.
func (s *Set) Len() int {
	if s == nil {
		return 0
	}
	return len(s.watches)
}

// Watch begins to watch what e names. e is an EffectWatch or EffectWatchWorker. scope is the topic of the player part that asked for
// it; a room's is empty.
func (s *Set) Watch(c *state.Change, t *shard.Table, scope string, e *part.Effect) {
	w := &watch{ref: e.Ref, Scope: scope, Player: e.Address.Player, Topic: e.Address.Topic, Worker: e.Worker,
		OnWorker: e.Kind == part.EffectWatchWorker}
	if e.Name != "" || w.OnWorker {
		w.Node.Name = e.Name
		if i := slices.IndexFunc(t.Nodes, func(n shard.NodeID) bool { return n.Name == e.Name }); i >= 0 && w.Worker >= 0 {
			w.Node = t.Nodes[i]
		} else {
			w.Reason = part.DownNoProc
		}
	}

	s.watches = append(s.watches, w)
	s.nextDue = time.Time{}
	w.writeSection(c)
}

// Unwatch cancels a watch of a part. The part gets no Down for it afterwards.
func (s *Set) Unwatch(c *state.Change, key, scope string, ref uint64, out Outbox) {
	if s == nil {
		return
	}
	if i := s.indexOfWatch(ref); i >= 0 && s.watches[i].Scope == scope {
		if w := s.watches[i]; w.needsProbes() {
			w.sendWatchMessage(key, true, out)
		}
		s.removeWatch(c, i)
	}
}

// UnwatchAll cancels all watches of a part.
func (s *Set) UnwatchAll(c *state.Change, key, scope string, out Outbox) {
	for i := s.Len() - 1; i >= 0; i-- {
		if w := s.watches[i]; w.Scope == scope {
			s.Unwatch(c, key, scope, w.ref, out)
		}
	}
}

func (s *Set) indexOfWatch(ref uint64) int {
	return slices.IndexFunc(s.watches, func(w *watch) bool { return w.ref == ref })
}

func (s *Set) removeWatch(c *state.Change, index int) {
	c.Delete(sectionOf(s.watches[index].ref))
	s.watches = slices.Delete(s.watches, index, index+1)
}

// needsProbes reports whether the watch needs probe messages. A watch on a node does not: the cluster's table lists the live nodes.
func (w *watch) needsProbes() bool { return w.Reason == "" && (w.Node.Name == "" || w.OnWorker) }

// Outbox sends the messages of a watch.
type Outbox interface {
	Route(e *envelope.Envelope)
	ToNode(n envelope.NodeID, e *envelope.Envelope)
}

// sendWatchMessage asks the watched entity or worker to register watcherKey as a watcher, or with isUnwatch to forget it.
func (w *watch) sendWatchMessage(watcherKey string, isUnwatch bool, out Outbox) {
	m := Watch{Watcher: watcherKey, Ref: w.ref, Life: w.Life, IsOver: isUnwatch}
	if w.OnWorker {
		out.ToNode(w.Node, envelope.Pack("", &WatchWorker{m, uint64(w.Worker)}))
		return
	}
	out.Route(envelope.Pack(envelope.KeyOf(w.targetAddress()), &m))
}

// TableSource returns the current table.
type TableSource interface{ Table() *shard.Table }

// SendDueProbes asks the watched entities and workers that are due whether they are still alive. next is when SendDueProbes and TakeDue
// have something to do again; ok is false if they never do. key is the asking entity's.
func (s *Set) SendDueProbes(c *state.Change, now time.Time, tables TableSource, key string, out Outbox,
	sender resend.Sender) (next time.Time, ok bool) {
	if s.Len() == 0 {
		return next, false
	}
	if s.nextDue.After(now) {
		return s.nextDue, true
	}

	t := tables.Table()
	s.nextDue = now.Add(renewEvery)
	for _, w := range s.watches {
		needsProbes := w.needsProbes()
		if needsProbes && (!w.timer.IsSet() || w.timer.IsDue(now, w.path(sender))) {
			w.timer.Sent(now, resend.Normal, w.path(sender))
			w.probeTarget(c, now, t, key, out)
		}
		if (needsProbes || w.Reason != "") && w.timer.Deadline().Before(s.nextDue) {
			s.nextDue = w.timer.Deadline()
		}
	}
	return s.nextDue, true
}

func (w *watch) path(sender resend.Sender) resend.Path {
	if w.OnWorker {
		return sender.ToNode(envelope.WatchWorker, w.Node)
	}
	return sender.ToEntity(envelope.Watch, envelope.KeyOf(w.targetAddress()))
}

func (w *watch) probeTarget(c *state.Change, now time.Time, t *shard.Table, watcherKey string, out Outbox) {
	if !w.OnWorker {
		owner, ok := t.OwnerOf(w.targetPartition())
		if !ok {
			w.markTargetDown(c, part.DownNoConnection)
			w.timer.Set(now)
			return
		}
		if w.owner.IsZero() && w.Life == 0 {
			w.owner = owner
		}
		w.term = t.PartitionTerm[w.targetPartition()]
	}

	w.sendWatchMessage(watcherKey, false, out)
}

func (w *watch) markTargetDown(c *state.Change, reason part.DownReason) {
	w.Reason = reason
	w.timer.Stop()
	w.writeSection(c)
}

// HandleDown handles the reply of the watched entity or worker. An entity that is not there, and whose owner is gone, counts as lost with
// that node (DownNoConnection).
func (s *Set) HandleDown(c *state.Change, now time.Time, tables TableSource, m *Down) {
	if s == nil {
		return
	}

	i := s.indexOfWatch(m.Ref)
	if i < 0 || s.watches[i].Reason != "" {
		return
	}

	w := s.watches[i]
	t := tables.Table()
	switch reason := m.Reason; {
	case w.Life != 0 && m.Life != w.Life: // the reply is about another incarnation than the watched one
	case reason != "":
		isOwnerGone := !w.owner.IsZero() && !t.Has(w.owner)
		if isOwnerGone && (reason == part.DownNoProc || reason == part.DownEnded) {
			reason = part.DownNoConnection
		}
		w.markTargetDown(c, reason)
		s.nextDue = time.Time{}
	default:
		w.timer.ResetBackoff()
		w.timer.Set(now.Add(renewEvery))
		if !w.OnWorker {
			w.owner, _ = t.OwnerOf(w.targetPartition())
		}
		if w.Life == 0 {
			w.Life = m.Life
			w.writeSection(c)
		}
	}
}

// TakeDue removes a watch that is over and returns it. The caller tells its part now. If the part's handler fails, the caller puts the
// watch back with Requeue.
func (s *Set) TakeDue(c *state.Change, now time.Time) (scope string, d part.Down, ok bool) {
	if s.Len() == 0 || s.nextDue.After(now) {
		return "", d, false
	}
	for i, w := range s.watches {
		if w.Reason != "" && !w.timer.Deadline().After(now) {
			s.removeWatch(c, i)
			return w.Scope, part.Down{Monitor: w.ref, Of: w.targetAddress(), Node: w.Node.Name, Worker: w.Worker, Reason: w.Reason}, true
		}
	}
	return "", d, false
}

// Requeue restores a watch whose part could not be notified. TakeDue returns it again at the time at.
func (s *Set) Requeue(c *state.Change, scope string, d part.Down, at time.Time) {
	w := &watch{ref: d.Monitor, Scope: scope, Player: d.Of.Player, Topic: d.Of.Topic,
		Node: envelope.NodeID{Name: d.Node}, Worker: d.Worker, OnWorker: d.Worker != 0, Reason: d.Reason}
	w.timer.Set(at)
	s.watches = append(s.watches, w)
	w.writeSection(c)
}

// TableChanged compares the watches with a new table. Nodes that are not in the table are gone. Entities that have another owner now are
// asked whether they are there.
func (s *Set) TableChanged(c *state.Change, t *shard.Table) {
	if s == nil {
		return
	}

	for _, w := range s.watches {
		switch {
		case w.Reason != "":
		case w.Node.Name == "":
			if _, isOwned := t.OwnerOf(w.targetPartition()); !isOwned || w.term != t.PartitionTerm[w.targetPartition()] {
				w.timer.Stop()
			}
		case !t.Has(w.Node):
			reason := part.DownEnded
			if slices.ContainsFunc(t.Missing, func(m shard.Missing) bool { return m.ID == w.Node }) {
				reason = part.DownNoConnection
			}
			w.markTargetDown(c, reason)
		}
	}
	s.nextDue = time.Time{}
}

// Life returns the number that identifies the entity's current life (incarnation). The first call creates it, and records it in the
// entity's state. The life ends with ReportEnd.
func (s *Set) Life(c *state.Change) uint64 {
	if s.incarnation == 0 {
		s.incarnation = 1 + sched.Rand().Uint64N(1<<62)
		s.writeIncarnationSection(c)
	}
	return s.incarnation
}

// HasLife reports whether the entity has an incarnation number: Life has created one, and ReportEnd has not cleared it.
func (s *Set) HasLife() bool { return s != nil && s.incarnation != 0 }

// HandleWatch handles the probe of an entity that watches this one, and returns the reply. life is the entity's incarnation number; 0: the
// entity is not there. If down is not empty, the entity counts as down for this reason although it is there. ok is false if no reply is
// needed.
func (s *Set) HandleWatch(now time.Time, m *Watch, life uint64, down part.DownReason) (answer Down, ok bool) {
	i := slices.IndexFunc(s.watchers, func(w watcher) bool { return w.Ref == m.Ref && w.Key == m.Watcher })
	if m.IsOver {
		if i >= 0 {
			s.watchers = slices.Delete(s.watchers, i, i+1)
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
		s.watchers[i].expiresAt = now.Add(watcherTTL)
		answer.Life = life
	default:
		if len(s.watchers) >= maxWatchers {
			s.watchers = slices.DeleteFunc(s.watchers, func(w watcher) bool { return w.expiresAt.Before(now) })
		}
		if len(s.watchers) >= maxWatchers {
			answer.Reason = part.DownBusy
			break
		}
		s.watchers = append(s.watchers, watcher{Key: m.Watcher, Ref: m.Ref, expiresAt: now.Add(watcherTTL)})
		answer.Life = life
	}
	return answer, true
}

// ReportEnd tells the watchers that the entity is down, and ends its incarnation. life is the incarnation number that the caller gives to
// HandleWatch.
func (s *Set) ReportEnd(c *state.Change, life uint64, reason part.DownReason, send func(*envelope.Envelope)) {
	if s == nil {
		return
	}
	for _, w := range s.watchers {
		send(envelope.Pack(w.Key, &Down{Ref: w.Ref, Life: life, Reason: reason}))
	}

	s.watchers = nil
	if s.incarnation != 0 {
		s.incarnation = 0
		c.Delete(state.IncarnationSection)
	}
}

// ReportQuarantine tells the watchers that the entity is down because of its quarantine. Its incarnation does not end: the entity continues
// later.
func (s *Set) ReportQuarantine(life uint64, send func(*envelope.Envelope)) {
	if s != nil {
		savedLife := s.incarnation
		s.incarnation = 0
		s.ReportEnd(nil, life, part.DownQuarantined, send)
		s.incarnation = savedLife
	}
}
