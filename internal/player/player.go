// Package player runs one player on the server: the session, the player's own push stream, and the player's part of each game.
//
// The worker gives the player's [Entity] one message at a time. A typical session:
//
//	Hello   the client connected. The player gets a session, or resumes the one it has; the client gets WELCOME
//	Frames  the client's calls. The game's part executes each of them. If a call changed something, its answer is kept under its ref
//	Frames  the client lost an answer and sends the call again. It gets the kept answer; the call is not executed a second time
//	Gone    the socket ended. The session waits for the client for SessionTTL, then it ends
//
// Everything that the entity sends to its client while it handles one message leaves in one write, at the end of the message.
package player

import (
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"gamed/internal/cluster/clock"
	"gamed/internal/entity/deliver"
	"gamed/internal/entity/monitor"
	"gamed/internal/entity/part"
	"gamed/internal/entity/stream"
	"gamed/internal/entity/tally"
	"gamed/internal/entity/tasks"
	"gamed/internal/envelope"
	"gamed/internal/replica"
	"gamed/internal/shard"
	"gamed/internal/shard/actor"
	"gamed/internal/state"
	"gamed/protocol"
)

// Deps is shared by all players of a node. Only Shares changes.
type Deps struct {
	Replica     *replica.Policy
	Clock       *clock.Clock // the time that games see; nil: the machine's clock
	Games       map[string]*part.Game
	SessionTTL  time.Duration
	HeartbeatMS int64
	Limits      protocol.Limits
	Degraded    func() bool
	Tasks       *tasks.Pool
	Cluster     part.Cluster
	Link        func(envelope.NodeID) uint64 // the number of the link to a node. If the number changed, messages that were sent before may be lost
	Dead        func(actor.DeadLetter)
	Banned      func(key string, until time.Time) // reports a restored player that is in quarantine
	Log         *slog.Logger
	Metrics     *Metrics
	Shares      Shares
}

// Local is shared by the players of one worker. Only that worker uses it.
type Local struct {
	notices     []*pendingNotice // oldest first
	isNotifying bool             // the next slice of them is in the mailbox

	Tallies     *tally.Set
	greeters    []string // see greet; nil: not known yet
	Rand        *rand.Rand
	hasCaughtUp bool // the call being handled has waited for the room's brief
	ctx         part.Context
	in          protocol.Call
	failure     part.Outcome // the outcome of a handler that was not run, or that failed
	msg         part.Message
	out         []byte
	pushed      uint64       // offset of the last push of the player's own stream in out; 0: out has none
	snap        []byte       // the state a handler left behind, before it is committed
	change      state.Change // what the message being handled changed
	scratch     []byte
	tally       tallies
	added       []contribution                  // to tallies, while the present message is handled
	unsafe      map[*Entity]string              // players that added to tallies of a topic, while the copy does not have these additions yet
	keys        sync.Mutex                      // held while a topic is added to topics or removed, for Has
	topics      map[string]map[*Entity]struct{} // members with a player part, by topic
	names       map[string]string               // interned event names, see intern
	name        string                          // the name that intern returned last
	resent      bool                            // the gateway may have sent the calls being handled before
	replay      bool                            // the call being handled ran before, and changed nothing then
	age         time.Duration                   // of the calls being handled, see part.Context.Age
	called      *topicPart                      // the part whose frame is in ctx, for the calls of one read; nil: ctx has another frame
	last        envelope.Envelope               // the envelope that leaves at the end of a message, kept to avoid an allocation; unused fields are zero
	warmed      byte                            // the sum of answers.warm, kept so that the compiler does not remove the reads
	opened      string                          // the gateway held back this topic's stream until the client has what is in out
	at          uint64                          // the offset after which the stream of opened continues
	telling     string                          // the topic whose state the player's entity asks for, see askState
}

// NewLocal makes the shared state of one worker's players.
func NewLocal(tallies *tally.Set) *Local {
	return &Local{Tallies: tallies, Rand: part.NewRand(), topics: map[string]map[*Entity]struct{}{}, names: map[string]string{}, unsafe: map[*Entity]string{}}
}

// Bounds of one player.
const (
	maxParts  = 256              // game parts in memory, each for one topic
	fewTopics = 4                // beyond so many topics, a room in which the player is alone keeps a short history; see envelope.FlagManyTopics
	maxTopics = 128              // topics whose room has the session as a member; see also refusesJoin
	callLimit = 10 * time.Second // the longest time that a client's call may be open
	helloWait = 5 * time.Second  // the longest wait for the rooms' answers to a resume
)

// Entity is one player.
type Entity struct {
	d          *Deps
	l          *Local
	key        string
	s          *session    // nil: the player has no session
	left       []leftTopic // oldest first. It outlives the session, because a new session leaves all topics at once
	parts      []*topicPart
	own        stream.Stream
	timers     actor.Timers
	calls      actor.Calls[*pending]
	again      []later
	q          actor.Quarantine
	o          replica.Outbox
	asked      []asking // connections whose HELLO waits for their gateway's confirmation, in the order of arrival
	dirty      dirt
	isRestored bool
	added      string  // the topic whose tallies this player added to since the last note
	given      []*gave // what this player added to tallies, ordered by last use
	mon        *monitor.Set
	post       *deliver.Post // nil: the player has not used Deliver lately, neither as sender nor as receiver
}

// New makes the entity of a player's key.
func New(d *Deps, l *Local, key string) *Entity { return &Entity{d: d, l: l, key: key} }

// Name returns the player's name.
func (p *Entity) Name() string { return p.key[len(envelope.PlayerPrefix):] }

// Handle implements shard.Entity.
func (p *Entity) Handle(w *shard.Worker, e *envelope.Envelope) {
	if len(p.l.notices) > 0 {
		p.l.hear(w, p)
	}
	p.start()
	switch e.Kind {
	case envelope.Acked:
		p.o.Acked(p.d.Replica, e)
	case envelope.Frames:
		p.frames(w, e)
	case envelope.Hello:
		p.hello(w, e)
	case envelope.Gone:
		p.gone(w, e)
	case envelope.Seen:
		p.seen(w, e)
	case envelope.Call, envelope.Cast:
		p.called(w, e)
	case envelope.Reply:
		p.replied(w, e)
	case envelope.Watch:
		p.watched(w, e)
	case envelope.Down:
		p.mon.Heard(&p.l.change, w.Now(), p.d.Replica.Router, e)
	case envelope.Deliver:
		p.receive(w, e)
	case envelope.Delivered:
		p.outcomes(w, e)
	}
	p.finish(w)
	if (e.Kind == envelope.Call || e.Kind == envelope.Cast) && p.isBlank() { // clients choose the names that games ask about
		w.Evict()
	}
}

// isBlank reports whether the entity has nothing that a new one would not have.
func (p *Entity) isBlank() bool {
	return !p.isRestored && !p.active() && !p.hasParts() && len(p.asked)+len(p.given) == 0 && p.own.Offset() == 0 && p.post == nil && !p.q.HasPanicked()
}

// Wake implements shard.Entity: it does everything whose time has come.
func (p *Entity) Wake(w *shard.Worker) {
	p.start()
	now := w.Now()
	p.ring(w)
	for _, ref := range p.calls.Expired(now) {
		p.answered(w, ref, failed(protocol.CodeUnavailable, -1, "no answer within its deadline"), 0)
	}
	p.doAgain(w)
	p.tellDown(w)
	p.expire(w)
	if s := p.s; s != nil && !s.unseen.IsZero() && !s.unseen.After(now) {
		p.askGateway(now)
	}
	p.tellUnstored(now)
	p.o.Due(p.d.Replica, now, p.key, p.whole)
	p.finish(w)
}

// ring calls the handlers of the timers that are due. If a handler fails, its timer rings again later.
func (p *Entity) ring(w *shard.Worker) {
	for {
		t, due := p.timers.Due(w.Now())
		if !due {
			return
		}
		p.dirty |= dirtyTimers
		pt := p.partOf(t.Scope)
		if pt == nil {
			continue
		}
		done := !p.post.Full() && p.invoke(w, pt, func(c *part.Context) {
			if h, ok := pt.impl.(part.Expirer); ok && t.Name == actor.Expiry {
				h.Expiring(c)
			} else if h, ok := pt.impl.(part.Timed); ok && t.Name != actor.Expiry {
				h.Timer(c, t.Name)
			}
		})
		if done && t.Name == actor.Expiry {
			p.forget(pt)
		}
		if !done {
			p.timers.Set(t.Scope, t.Name, w.Now().Add(max(retryEvery, p.q.Left(w.Now()))))
		}
	}
}

// start prepares for one message. finish records what the message changed, sends what it produced, and asks for the next wake-up.
func (p *Entity) start() {
	p.l.out, p.l.pushed, p.l.called, p.l.opened = p.l.out[:0], 0, nil, ""
	p.l.change.Reset()
	p.dirty, p.l.replay, p.l.hasCaughtUp = 0, false, false
}

func (p *Entity) finish(w *shard.Worker) {
	if p.dirty != 0 {
		p.record(&p.l.change, p.dirty)
	}
	if at, ok := p.mon.Ask(&p.l.change, w.Now(), p.d.Replica.Router, p.key, &p.o); ok {
		w.WakeAt(at)
	}
	if p.post != nil {
		if at, ok := p.post.Flush(&p.l.change, w.Now(), p.key, &p.o); ok {
			w.WakeAt(at)
		}
	}
	p.o.Finish(p.d.Replica, w.Now(), p.key, &p.l.change, p.whole)
	if len(p.l.out)+len(p.l.opened) > 0 && p.s != nil && p.s.conn != 0 {
		e := &p.l.last
		e.Kind, e.Conn, e.Payload, e.Key, e.Offset, e.Topic, e.Ref = envelope.Out, p.s.conn, p.l.out, "", 0, p.l.opened, 0
		if p.l.opened != "" {
			e.Ref = p.l.at
		}
		if p.l.pushed != 0 { // the key names the entity whose method Refused is called if this cannot be sent
			e.Key, e.Offset = p.key, p.l.pushed
		}
		p.o.Last(p.d.Replica, p.s.node, e)
	}
	if p.added != "" || len(p.l.unsafe) > 0 {
		p.note()
	}
	if at, ok := p.o.Deadline(); ok {
		w.WakeAt(at)
	}
	if cap(p.l.out) > 1<<20 {
		p.l.out, p.l.last.Payload = nil, nil
	}
	if at, ok := p.timers.Next(); ok {
		w.WakeAt(at)
	}
	if at, ok := p.calls.Next(); ok {
		w.WakeAt(at)
	}
	for i := range p.again {
		w.WakeAt(p.again[i].at)
	}
	if p.s != nil && !p.s.unseen.IsZero() {
		w.WakeAt(p.s.unseen)
	}
	if at, ok := p.sessionDeadline(); ok {
		w.WakeAt(at)
	}
}

// flush sends what was written so far. It must leave before the message that closes the connection.
func (p *Entity) flush() {
	if len(p.l.out) > 0 && p.s != nil && p.s.conn != 0 {
		e := envelope.Envelope{Kind: envelope.Out, Conn: p.s.conn, Payload: slices.Clone(p.l.out)}
		if p.l.pushed != 0 {
			e.Key, e.Offset = p.key, p.l.pushed
		}
		p.o.ToNode(p.s.node, &e)
		p.l.out, p.l.pushed = p.l.out[:0], 0
	}
}

// send sends frames to the client's connection on its gateway.
func (p *Entity) send(flags uint16, frames []byte) {
	p.sendTo(p.s.node, p.s.conn, flags, frames)
}

func (p *Entity) sendTo(node envelope.NodeID, conn uint64, flags uint16, frames []byte) {
	p.o.ToNode(node, &envelope.Envelope{Kind: envelope.Out, Conn: conn, Flags: flags, Payload: frames})
}

// Idle implements shard.Entity: it reports whether the player can leave memory without losing anything.
func (p *Entity) Idle(w *shard.Worker) bool {
	counts := func(g *gave) bool { return !p.l.Tallies.IsOver(w.Now(), g.topic, g.round, w.IdleFor()) }
	switch {
	case p.active():
		return false
	case p.hasParts():
		return !slices.ContainsFunc(p.given, counts) && p.o.Stored(p.d.Replica, p.key)
	}
	return true
}

// active reports whether the player has a session, or something still has to happen for the player.
func (p *Entity) active() bool {
	return p.s != nil || p.timers.Len() > 0 || p.calls.Len() > 0 || len(p.again) > 0 || p.mon.Len() > 0 || p.o.Waits() || !p.post.Empty()
}

// hasParts reports whether a game has committed state of this player.
func (p *Entity) hasParts() bool {
	return slices.ContainsFunc(p.parts, func(pt *topicPart) bool { return pt.kept })
}

// Save writes to the store what the store does not have yet. The node calls it when it shuts down.
func (p *Entity) Save(*shard.Worker) { p.o.Flush(p.d.Replica, p.key, p.whole) }

// Left implements shard.Entity.
func (p *Entity) Left(w *shard.Worker) {
	for _, g := range p.given {
		if p.hasParts() && p.l.Tallies.Has(g.topic, g.round) { // it is added again when the player comes back from the store
			p.l.Tallies.Remove(w.Now(), g.topic, g.round, g.sum[:part.TallySlots], p.Name())
		}
	}
	delete(p.l.unsafe, p)
	p.o.Drop(p.d.Replica, p.key, p.hasParts())
	if p.s != nil {
		for _, t := range p.s.topics {
			p.unindex(t)
		}
	}
}
