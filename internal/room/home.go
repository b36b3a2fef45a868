// Package room runs the rooms of games: who is a member, what the room's game does, and how its pushes reach the members' sockets.
//
// A room has two parts. Its [Home] is an entity on the node that owns the room's key; it has the members and the game's state. On every
// node with members' sockets, [Relays] give the room's stream to these sockets. A typical sequence:
//
//	home:  Handle(Call)    Ann calls join. The game takes her in, so the home sends Attach to the node of her socket
//	relay: Handle(Attach)  her socket gets the room's stream from here on
//	home:  Handle(Call)    Bob says something, and the game broadcasts it. The home encodes the push once, and sends it to each node once
//	relay: Handle(Push)    the relay writes the push to each member's socket
//
// Pushes are numbered. A relay that misses one asks the home for it.
package room

import (
	"fmt"
	"log/slog"
	"math/rand/v2"
	"runtime/debug"
	"strings"
	"time"

	"gamed/internal/cluster/clock"
	"gamed/internal/entity/deliver"
	"gamed/internal/entity/monitor"
	"gamed/internal/entity/part"
	"gamed/internal/entity/stream"
	"gamed/internal/entity/tasks"
	"gamed/internal/envelope"
	"gamed/internal/replica"
	"gamed/internal/room/keyed"
	"gamed/internal/shard"
	"gamed/internal/shard/actor"
	"gamed/internal/state"
	"gamed/protocol"
)

// Deps is shared by all homes of a node. It is immutable.
type Deps struct {
	Replica *replica.Policy
	Clock   *clock.Clock // the time that games see; nil: the machine's clock
	Games   map[string]*part.Game
	Tasks   *tasks.Pool
	Cluster part.Cluster
	Dead    func(actor.DeadLetter)
	Banned  func(key string, until time.Time) // reports a restored room that is in quarantine
	Log     *slog.Logger
	Metrics *Metrics
}

// Local is shared by the homes of one worker. Only that worker uses it.
type Local struct {
	Rand    *rand.Rand // nil: not used yet
	ctx     part.Context
	snap    []byte
	change  state.Change
	scratch []byte
	frames  []byte // the pushes outside the stream that the present message sends
}

// Home is the entity of one room.
type Home struct {
	d         *Deps
	l         *Local
	key       string
	topic     string
	game      *part.Game // nil: there is no such game, or the game does not have this topic
	impl      part.Room
	snapshot  []byte
	kept      bool
	entries   keyed.Set
	sharing   sharing
	commitAt  time.Time // when the copies get the snapshot; zero: they have it
	changedAt time.Time // when the room last changed or was restored; zero: never

	isClosing    bool // see closeIfAsked
	isUnreadable bool // this version cannot read the saved state. Leaving memory would delete it, and an operator may still roll back

	members    roster
	stream     stream.Stream
	nodes      map[envelope.NodeID]int // the number of members' sockets on each gateway
	timers     actor.Timers
	calls      actor.Calls[*asked]
	again      []later // calls that failed, and of which the room is told later
	rounds     map[string]*collect
	attempt    uint64
	notices    notices
	remembered uint64 // the number of calls that the room has remembered so far
	late       []late
	lateAt     time.Time
	confirm    time.Time // when to tell the relays the stream's position; zero: they know it
	unsure     question
	inherited  inherited
	q          actor.Quarantine
	o          replica.Outbox
	dirty      dirt
	answers    bool // the client's call that is being handled gets its answer at once. If the player joins with it, the stream waits for the answer, see held
	mon        *monitor.Set
	post       *deliver.Post // nil: the room has not used Deliver lately, neither as sender nor as receiver
}

// New makes the home of a room's key.
func New(d *Deps, l *Local, key string) *Home {
	h := &Home{d: d, l: l, key: key, topic: envelope.TopicOf(key)}
	name, id, _ := protocol.SplitTopic(h.topic)
	if g := d.Games[name]; g != nil && g.Room != nil && (g.HasTopic == nil || g.HasTopic(id)) {
		h.game, h.impl = g, g.Room(id)
	}
	return h
}

// Handle implements shard.Entity.
func (h *Home) Handle(w *shard.Worker, e *envelope.Envelope) {
	h.start()
	switch e.Kind {
	case envelope.Acked:
		h.o.Acked(h.d.Replica, e)
	case envelope.Call, envelope.Cast:
		switch {
		case e.Flags&envelope.FlagResync != 0:
			h.attachAgain(w, e)
		case e.Flags&envelope.FlagLeft != 0:
			h.sessionEnded(w, e)
		case e.Flags&envelope.FlagResume != 0 && e.From == "":
			h.resync(w, e)
		case e.Flags&envelope.FlagResume != 0:
			h.resume(w, e)
		default:
			h.called(w, e)
		}
	case envelope.Seen:
		h.forgetStale(e)
	case envelope.Gone:
		h.dropped(w, e)
	case envelope.Reply:
		h.replied(w, e.Ref, envelope.AnswerOf(e.Event, e.Payload))
	case envelope.Tallied:
		h.tallied(w, e)
	case envelope.Watch:
		h.watched(w, e)
	case envelope.Down:
		h.mon.Heard(&h.l.change, w.Now(), h.d.Replica.Router, e)
	case envelope.Deliver:
		h.receive(w, e)
	case envelope.Delivered:
		h.outcomes(w, e)
	}
	h.finish(w)
	h.evictIfVacant(w)
}

// start prepares for one message. finish records what the message changed, sends what it produced, and asks for the next wake-up.
func (h *Home) start() {
	h.l.change.Reset()
	h.l.frames = h.l.frames[:0]
	h.dirty = 0
}

func (h *Home) finish(w *shard.Worker) {
	h.closeIfAsked(w)
	h.resendIfBusy(w)
	if h.dirty != 0 {
		h.record(&h.l.change, h.dirty)
	}
	if !h.l.change.Empty() {
		h.changedAt = w.Now()
		h.trimIfVacant(w.Now())
	}
	if h.mon.Lives() && !h.there() {
		h.ended(part.DownEnded)
	}
	if h.members.Len() == 0 && len(h.stream.Frames()) > 0 {
		h.stream.Forget(&h.l.change)
	}
	if at, ok := h.mon.Ask(&h.l.change, w.Now(), h.d.Replica.Router, h.key, &h.o); ok {
		w.WakeAt(at)
	}
	if h.post != nil {
		if at, ok := h.post.Flush(&h.l.change, w.Now(), h.key, &h.o); ok {
			w.WakeAt(at)
		}
	}
	h.o.Finish(h.d.Replica, w.Now(), h.key, &h.l.change, h.whole)
	h.arm(w)
}

// Wake implements shard.Entity: it does everything whose time has come.
func (h *Home) Wake(w *shard.Worker) {
	h.start()
	h.ring(w)
	if !h.commitAt.IsZero() && !h.commitAt.After(w.Now()) {
		h.recordSnapshot()
	}
	if !h.sharing.again.IsZero() && !h.sharing.again.After(w.Now()) {
		h.shareWithAll(w.Now())
	}
	for _, ref := range h.calls.Expired(w.Now()) {
		h.replied(w, ref, failed(protocol.CodeUnavailable, -1, "no answer within its deadline"))
	}
	h.doAgain(w)
	h.tellDown(w)
	h.askAgain(w, false)
	if len(h.late) > 0 && !h.lateAt.After(w.Now()) {
		h.attachLate(w)
		h.lateAt = w.Now().Add(lateEvery)
	}
	if !h.confirm.IsZero() && !h.confirm.After(w.Now()) {
		h.confirm = time.Time{}
		h.toNodes(&envelope.Envelope{Kind: envelope.Push, Term: h.term(), Topic: h.topic, Flags: envelope.FlagResync, Offset: h.stream.Offset()})
	}
	if !h.unsure.at.IsZero() && !h.unsure.at.After(w.Now()) {
		h.askUnsure(w.Now(), h.d.Replica.Router.Table().Has, h.unsure.after)
	}
	h.o.Due(h.d.Replica, w.Now(), h.key, h.whole)
	h.finish(w)
	h.evictIfVacant(w)
}

// ring calls the room's handler for the timers that are due. If the handler fails, the timer rings again later.
func (h *Home) ring(w *shard.Worker) {
	for {
		h.closeIfAsked(w)
		t, due := h.timers.Due(w.Now())
		if !due {
			return
		}
		if t.Name == actor.Tick {
			h.tick(w, t)
			continue
		}
		h.dirty |= dirtyTimers
		if t.Name == actor.Expiry {
			h.expire(w)
			continue
		}
		done := !h.post.Full() && h.invoke(w, func(c *part.Context) {
			if r, ok := h.impl.(part.Timed); ok {
				r.Timer(c, t.Name)
			}
		})
		if !done && h.impl != nil {
			h.timers.Set("", t.Name, w.Now().Add(max(retryEvery, h.q.Left(w.Now()))))
		}
	}
}

func (h *Home) arm(w *shard.Worker) {
	if at, ok := h.o.Deadline(); ok {
		w.WakeAt(at)
	}
	if at, ok := h.timers.Next(); ok {
		w.WakeAt(at)
	}
	if at, ok := h.calls.Next(); ok {
		w.WakeAt(at)
	}
	for _, c := range h.rounds {
		w.WakeAt(c.again)
	}
	for i := range h.again {
		w.WakeAt(h.again[i].at)
	}
	for _, at := range [...]time.Time{h.confirm, h.unsure.at, h.commitAt, h.sharing.again} {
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
func (h *Home) Idle(w *shard.Worker) bool {
	if h.kept {
		return !h.active() && h.o.Stored(h.d.Replica, h.key)
	}
	return !h.active()
}

// active reports whether the room has members, or something still has to happen in it.
func (h *Home) active() bool {
	return h.members.Len() > 0 || h.timers.Len() > 0 || h.calls.Len() > 0 || len(h.again) > 0 || len(h.rounds) > 0 || h.mon.Len() > 0 || h.o.Waits() || !h.post.Empty()
}

// empty reports whether the room has no state that the copy should have.
func (h *Home) empty() bool { return !h.active() && !h.kept }

// Save writes to the store what the store does not have yet. The node calls it when it shuts down.
func (h *Home) Save(*shard.Worker) { h.o.Flush(h.d.Replica, h.key, h.whole) }

// Left implements shard.Entity.
func (h *Home) Left(*shard.Worker) {
	h.o.Drop(h.d.Replica, h.key, h.kept)
}

func (h *Home) begin(w *shard.Worker, m *part.Message, e *envelope.Envelope) *part.Context {
	f := part.Frame{At: h.d.Clock.Of(w.Now()), Me: part.Address{Topic: h.topic}, Message: m, Offset: h.stream.Offset(), Roster: &h.members, Entries: &h.entries, Watches: h.mon.Len(), Tasks: h.d.Tasks, Cluster: h.d.Cluster}
	if h.l.Rand == nil {
		h.l.Rand = part.NewRand()
	}
	f.Rand = h.l.Rand
	h.members.begin(e)
	if m != nil && h.timers.Touch("", w.Now()) {
		h.dirty |= dirtyTimers
	}
	if e != nil {
		if f.Wants = e.Kind == envelope.Call; f.Wants {
			f.Left = e.TTL
		}
		f.To = part.ReplyTo{Key: strings.Clone(e.From), Ref: e.Ref, Session: e.Session, Client: e.Flags&envelope.FlagClient != 0}
		if f.To.Client {
			f.Age = time.Duration(e.Offset) * time.Millisecond
		}
	}
	*h.l.ctx.Begin() = f
	return &h.l.ctx
}

// invoke runs another method of the room than Call, for example Timer. It returns false if the method failed or the room is in quarantine.
// Then nothing was changed.
func (h *Home) invoke(w *shard.Worker, f func(c *part.Context)) bool {
	h.closeIfAsked(w)
	if h.impl == nil || h.q.Left(w.Now()) > 0 {
		return false
	}
	c := h.begin(w, nil, nil)
	if h.run(w, func() { f(c) }) != nil {
		return false
	}
	out := c.Outcome()
	h.commit(out)
	h.effects(w, out.Effects)
	return true
}

// handlerFailed is the answer to a call whose handler panicked.
var handlerFailed = failed(protocol.CodeInternal, 100*time.Millisecond, "the handler failed; nothing was changed")

// run calls a handler. If the handler panics or passes a limit, run undoes it and returns the answer for its caller.
func (h *Home) run(w *shard.Worker, f func()) (failure *part.Answer) {
	if a := h.o.Poisonous(w.Handling(&h.l.ctx.Frame)); a != nil {
		return a
	}
	failure = &handlerFailed
	defer func() {
		if r := recover(); r != nil {
			h.crashed(w, r)
		} else if failure != nil { // the handler passed a limit, or called runtime.Goexit
			h.undo()
		}
	}()
	f()
	c := &h.l.ctx
	if err := c.Judge(); err != nil {
		h.d.Dead(actor.DeadLetter{At: w.Now(), Key: h.key, What: h.topic, Cause: err.Error()})
		return new(failed(protocol.CodeInvalid, -1, err.Error()))
	}
	if h.entries.Edited() {
		c.Changed() // a room with entries has state, and a call that changed them must not be executed again
	}
	if c.Outcome().Changed {
		h.l.snap = h.impl.Snapshot(h.l.snap[:0])
	}
	return nil
}

func (h *Home) crashed(w *shard.Worker, cause any) {
	l := actor.DeadLetter{At: w.Now(), Key: h.key, What: h.topic, Cause: fmt.Sprint(cause), Stack: string(debug.Stack())}
	if m := h.l.ctx.Message; m != nil {
		l.What, l.Size = h.topic+" "+m.Event, len(m.Payload)
	}
	if h.q.Panicked(w.Now()) {
		l.Banned = h.q.Until()
		h.quarantined()
	}
	h.d.Dead(l)
	h.undo()
}
