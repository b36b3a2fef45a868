// Package room runs the rooms of games: who is a member, what the room's game does, and how its pushes reach the members' sockets.
//
// A room's [Entity] is an entity on the node that owns the room's key; it has the members and the game's state. On every node with
// members' sockets, a relay (package gateway/relay) gives the room's stream to these sockets. A typical sequence:
//
//	home:  Handle(Call)    Ann calls join. The game takes her in, so the home sends Attach to the node of her socket
//	relay: Handle(Attach)  her socket gets the room's stream from here on
//	home:  Handle(Call)    Bob says something, and the game broadcasts it. The home encodes the push once, and sends it to each node once
//	relay: Handle(Push)    the relay writes the push to each member's socket
//
// Pushes are numbered. A relay that misses one asks the home for it.
package room

import (
	"slices"
	"time"

	"gamed/internal/entity"
	"gamed/internal/entity/membership"
	"gamed/internal/entity/stream"
	"gamed/internal/entity/tally"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/room/keyed"
	"gamed/internal/shard"
	"gamed/protocol"
	"gamed/protocol/delta"
)

// Deps is shared by all homes of a node. It is immutable.
type Deps struct {
	entity.Deps
	Metrics    *Metrics
	SessionTTL time.Duration // 0: a room does not look for members whose sessions were lost
	RushWait   time.Duration // the longest time that a join waits for others, see rush; 0: none waits
	Watchlist  *Watchlist
}

// Local is shared by the homes of one worker. Only that worker uses it.
type Local struct {
	entity.Local
	frames []byte // the pushes outside the stream that the present message sends
	view   []byte // the view that was computed last
	differ delta.Differ
}

// Entity is the entity of one room.
type Entity struct {
	entity.Runtime

	deps      *Deps
	local     *Local
	topic     string
	game      *entity.Part // nil: there is no such game, or the game does not have this topic
	entries   keyed.Set
	sharing   sharing
	commitAt  time.Time // when the copies get the snapshot; zero: they have it
	changedAt time.Time // when the room last changed or was restored; zero: never

	recorded []byte // while commitAt is set: the snapshot that the copies have; nil: it is not known

	members     roster
	rush        rush
	stream      stream.Stream
	views       views
	nodes       map[envelope.NodeID]int // the number of members' sockets on each gateway
	rounds      map[string]*collect
	silentSince time.Time // since when sums lack partitions without an owner. It spans rounds, so nobody waits for them twice
	attempt     uint64
	notices     notices
	remembered  uint64 // the number of calls that the room has remembered so far
	late        []late
	lateAt      time.Time
	confirm     time.Time // when to tell the relays the stream's position; zero: they know it
	unsure      question
	absentAt    time.Time // when to ask for the members whose gateway is gone; zero: there are none
	inherited   inherited
	listed      *Status // what Deps.Watchlist has; nil: nothing
	moves       moves   // of the call being handled
	dirty       dirt
	// the client's call that is being handled gets its answer at once. If the player joins with it, the stream waits for the answer, see held
	answers bool
}

// New makes the home of a room's key.
func New(d *Deps, l *Local, key string) *Entity {
	h := &Entity{deps: d, local: l, topic: envelope.TopicOf(key)}
	h.Init(&d.Deps, &l.Local, key, host{h})
	name, id, _ := protocol.SplitTopic(h.topic)
	g := d.Games[name]
	if g == nil || g.Room == nil {
		return h
	}

	if g.HasTopic == nil || g.HasTopic(id) {
		h.game = entity.NewRoomPart(g, h.topic)
		viewer, ok := h.game.Impl.(part.Viewer)
		h.views.isSynced = ok && viewer.IsSynced()
	}
	return h
}

// Handle implements shard.Entity.
func (h *Entity) Handle(w *shard.Worker, e *envelope.Envelope) {
	if h.joinsLater(w, e) {
		return
	}

	h.executeJoins(w)
	h.start()
	switch e.Kind {
	case envelope.Call, envelope.Cast:
		h.called(w, e)
	case envelope.AskAttach:
		envelope.Open(e, func(m *stream.AskAttach) { h.attachAgain(w, m) })
	case envelope.Resend:
		envelope.Open(e, func(m *stream.Resend) {
			h.resync(w, m.Node, m.After)
			if m.HasLostNamed {
				h.forgetViewsOn(func(n envelope.NodeID) bool { return n == m.Node })
			}
		})

	case envelope.Resume:
		envelope.Open(e, func(m *membership.Resume) { h.resume(w, e, m) })
	case envelope.Leave:
		envelope.Open(e, func(m *membership.Leave) {
			h.sessionEnded(w, e.From, m.Session)
			h.Outbox.Route(new(e.Reply(part.Answer{Set: true, Code: protocol.CodeOK})))
		})

	case envelope.NoMember:
		envelope.Open(e, func(m *membership.NoMember) { h.sessionEnded(w, m.Player, m.Session) })
	case envelope.Stale:
		envelope.Open(e, h.forgetStale)
	case envelope.Dropped:
		envelope.Open(e, func(m *membership.Dropped) { h.dropped(w, m) })
	case envelope.Settled:
		envelope.Open(e, func(m *tally.Settled) { h.settled(w, m) })
	case envelope.Tallied:
		envelope.Open(e, func(m *tally.Tallied) { h.tallied(w, m) })
	default:
		h.HandleCommon(w, e)
	}

	h.finish(w)
	h.evictIfVacant(w)
}

// start prepares for one message. finish records what the message changed, sends what it produced, and asks for the next wake-up.
func (h *Entity) start() {
	h.Start()
	h.local.frames = h.local.frames[:0]
	h.dirty = 0
}

func (h *Entity) finish(w *shard.Worker) {
	h.CloseIfAsked(w)
	h.sendViews(w)
	h.resendIfBusy(w)
	if h.dirty != 0 {
		h.record(&h.local.Change, h.dirty)
	}
	if h.HasChanged() {
		h.changedAt = w.Now()
		h.trimIfVacant(w.Now())
	}
	if h.Monitors.Lives() && !h.there() {
		h.ReportEnd(part.DownEnded)
	}
	if h.members.Len() == 0 && len(h.stream.Frames()) > 0 {
		h.stream.Forget(&h.local.Change)
	}

	h.Finish(w)
	h.list(h.status())
	h.arm(w)
}

// Wake implements shard.Entity: it does everything whose time has come.
func (h *Entity) Wake(w *shard.Worker) {
	h.executeJoins(w)
	h.start()
	h.RunDue(w)
	if !h.commitAt.IsZero() && !h.commitAt.After(w.Now()) {
		h.recordSnapshot()
	}
	if !h.sharing.again.IsZero() && !h.sharing.again.After(w.Now()) {
		h.shareWithAll(w.Now())
	}

	h.askAgain(w, false)
	if len(h.late) > 0 && !h.lateAt.After(w.Now()) {
		h.attachLate(w)
		h.lateAt = w.Now().Add(lateEvery)
	}
	if !h.confirm.IsZero() && !h.confirm.After(w.Now()) {
		h.confirm = time.Time{}
		h.toNodes(new(h.source().Position(h.stream.Offset())))
	}
	if !h.unsure.at.IsZero() && !h.unsure.at.After(w.Now()) {
		h.askUnsure(w.Now(), h.deps.Replica.Router.Table().Has, h.unsure.after)
	}
	if !h.absentAt.IsZero() && !h.absentAt.After(w.Now()) {
		h.askAbsent(w.Now())
	}

	h.finish(w)
	h.evictIfVacant(w)
}

func (h *Entity) arm(w *shard.Worker) {
	for _, c := range h.rounds {
		w.WakeAt(c.again)
	}
	for _, t := range h.views.transfers {
		w.WakeAt(t.next)
	}

	for _, at := range [...]time.Time{h.confirm, h.unsure.at, h.absentAt, h.commitAt, h.sharing.again} {
		if !at.IsZero() {
			w.WakeAt(at)
		}
	}

	if len(h.late) > 0 {
		if !h.lateAt.After(w.Now()) {
			h.lateAt = w.Now().Add(lateEvery)
		}
		w.WakeAt(h.lateAt)
	}
}

// Idle implements shard.Entity: it reports whether the room can leave memory without losing anything.
func (h *Entity) Idle(w *shard.Worker) bool {
	if h.hasState() {
		return !h.active() && h.Outbox.Stored()
	}
	return !h.active()
}

// active reports whether the room has members, or something still has to happen in it.
func (h *Entity) active() bool {
	return h.members.Len() > 0 || len(h.rounds) > 0 || h.HasWork()
}

// empty reports whether the room has no state that the copy should have.
func (h *Entity) empty() bool { return !h.active() && !h.hasState() }

// Left implements shard.Entity.
func (h *Entity) Left(*shard.Worker) {
	h.Outbox.Drop(h.deps.Replica, h.Key, h.hasState())
}

// Moved implements shard.Entity.
func (h *Entity) Moved(w *shard.Worker) {
	h.list(Status{})
	h.Runtime.Moved(w)
}

// hasState reports whether the game has committed state.
func (h *Entity) hasState() bool { return h.game != nil && h.game.IsKept }

// there reports whether the room exists for its watchers: it has members, state, timers or rounds.
func (h *Entity) there() bool {
	return h.hasState() || h.members.Len()+h.Timers.Len()+len(h.rounds) > 0
}

// Banned implements shard.Entity.
func (h *Entity) Banned(w *shard.Worker) {
	h.start()
	h.ReportQuarantine()
	h.finish(w)
}

// Members returns the members in the order in which they joined.
func (h *Entity) Members() []string { return slices.Collect(h.members.Each) }

// EndLetter is entity.Runtime.EndLetter as a message of its own.
func (h *Entity) EndLetter(w *shard.Worker, id uint64, isRetry bool) error {
	h.start()
	defer h.finish(w)
	return h.Runtime.EndLetter(w, id, isRetry)
}

// Tables returns the room's tables and boards. The caller must not change them.
func (h *Entity) Tables() *keyed.Set { return &h.entries }
