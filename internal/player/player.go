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
	"slices"
	"sync"
	"time"

	"gamed/internal/entity"
	"gamed/internal/entity/membership"
	"gamed/internal/entity/stream"
	"gamed/internal/entity/tally"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/protocol"
)

// Deps is shared by all players of a node. Only Shares changes.
type Deps struct {
	entity.Deps
	SessionTTL  time.Duration
	HeartbeatMS int64
	Limits      protocol.Limits
	Degraded    func() bool
	PlaysCutOff bool // a node without a majority keeps its sockets: the policy is available
	// the number of the link to a node. If the number changed, messages that were sent before may be lost
	Link    func(envelope.NodeID) uint64
	Metrics *Metrics
	Shares  Shares
}

// Local is shared by the players of one worker. Only that worker uses it.
type Local struct {
	entity.Local

	notices     []*pendingNotice // oldest first
	isNotifying bool             // the next slice of them is in the mailbox

	Tallies     *tally.Set
	greeters    []string        // see greet; nil: not known yet
	deafRooms   map[string]bool // some results of roomHears, which is asked for all players of a dead gateway at once
	hasCaughtUp bool            // the call being handled has waited for the room's brief
	in          protocol.Call
	msg         part.Message
	out         []byte
	pushed      uint64 // offset of the last push of the player's own stream in out; 0: out has none
	tally       tallies
	lastRound   *given                          // see round
	added       []contribution                  // to tallies, while the present message is handled
	unsafe      map[*Entity]string              // players that added to tallies of a topic, while the copy does not have these additions yet
	keys        sync.Mutex                      // held while a topic is added to topics or removed, for Has
	topics      map[string]map[*Entity]struct{} // members with a player part, by topic
	names       map[string]string               // interned event names, see intern
	name        string                          // the name that intern returned last
	resent      bool                            // the gateway may have sent the calls being handled before
	replay      bool                            // the call being handled ran before, and changed nothing then
	age         time.Duration                   // of the calls being handled, see part.Frame.Age
	called      *entity.Part                    // the part whose frame is in ctx, for the calls of one read; nil: ctx has another frame
	// the envelope that leaves at the end of a message, kept to avoid an allocation; unused fields are zero
	last    envelope.Envelope
	warmed  byte   // the sum of answers.warm, kept so that the compiler does not remove the reads
	opened  string // the gateway held back this topic's stream until the client has what is in out
	at      uint64 // the offset after which the stream of opened continues
	telling string // the topic whose state the player's entity asks for, see askState
}

// NewLocal makes the shared state of one worker's players.
func NewLocal(tallies *tally.Set) *Local {
	return &Local{Tallies: tallies, topics: map[string]map[*Entity]struct{}{}, names: map[string]string{}, unsafe: map[*Entity]string{},
		deafRooms: map[string]bool{}}
}

// GamesChanged forgets what the worker knows of Deps.Games. Only gametest changes them.
func (l *Local) GamesChanged() {
	l.greeters = nil
	l.deafRooms = map[string]bool{}
}

// Bounds of one player.
const (
	maxParts = 256 // game parts in memory, each for one topic
	// beyond so many topics, a room in which the player is alone keeps a short history; see envelope.FlagManyTopics
	fewTopics = 4
	maxTopics = 128              // topics whose room has the session as a member; see also refusesJoin
	callLimit = 10 * time.Second // the longest time that a client's call may be open
	helloWait = 5 * time.Second  // how long a resume asks its rooms, and how long it waits for each answer
)

// Entity is one player.
type Entity struct {
	entity.Runtime

	deps       *Deps
	local      *Local
	session    *session    // nil: the player has no session
	left       []leftTopic // oldest first. It outlives the session, because a new session leaves all topics at once
	parts      []*entity.Part
	own        stream.Stream
	asked      []asking // connections whose HELLO waits for their gateway's confirmation, in the order of arrival
	dirty      dirt
	isRestored bool
	added      string  // the topic whose tallies this player added to since the last note
	given      []*gave // what this player added to tallies, ordered by last use
}

// New makes the entity of a player's key.
func New(d *Deps, l *Local, key string) *Entity {
	p := &Entity{deps: d, local: l}
	p.Init(&d.Deps, &l.Local, key, host{p})
	return p
}

// Name returns the player's name.
func (p *Entity) Name() string { return p.Key[len(envelope.PlayerPrefix):] }

// Handle implements shard.Entity.
func (p *Entity) Handle(w *shard.Worker, e *envelope.Envelope) {
	if len(p.local.notices) > 0 {
		p.local.hear(w, p)
	}

	p.start()
	switch e.Kind {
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
	case envelope.Returned:
		envelope.Open(e, func(m *shard.Returned) { p.returned(w, m) })
	case envelope.Removed:
		envelope.Open(e, func(m *membership.Removed) { p.leftRoom(w, m, e.Hops > 0) })
	case envelope.AskMember:
		envelope.Open(e, p.roomAsks)
	default:
		p.HandleCommon(w, e)
	}

	p.finish(w)
	isOfRoom := e.Kind == envelope.Removed || e.Kind == envelope.AskMember

	// clients choose the names that games ask about
	if isAsked := e.Kind == envelope.Call || e.Kind == envelope.Cast || isOfRoom; isAsked && p.isBlank() {
		w.Evict()
	}
}

// isBlank reports whether the entity has nothing that a new one would not have.
func (p *Entity) isBlank() bool {
	isUsed := len(p.asked)+len(p.given) > 0 || p.own.Offset() > 0 || p.HasHistory()
	return !p.isRestored && !isUsed && !p.kept()
}

// Wake implements shard.Entity: it does everything whose time has come.
func (p *Entity) Wake(w *shard.Worker) {
	p.start()
	now := w.Now()
	p.RunDue(w)
	p.expire(w)
	if s := p.session; s != nil && !s.unseen.IsZero() && !s.unseen.After(now) {
		p.askGateway(now)
	}
	p.finish(w)
}

// start prepares for one message. finish records what the message changed, sends what it produced, and asks for the next wake-up.
func (p *Entity) start() {
	p.local.out = p.local.out[:0]
	p.local.pushed = 0
	p.local.called = nil
	p.local.opened = ""
	p.Start()
	p.dirty = 0
	p.local.replay = false
	p.local.hasCaughtUp = false
}

func (p *Entity) finish(w *shard.Worker) {
	p.CloseIfAsked(w)
	if p.dirty != 0 {
		p.record(&p.local.Change, p.dirty)
	}

	p.Finish(w)
	if len(p.local.out)+len(p.local.opened) > 0 && p.session != nil && p.session.conn != 0 {
		e := &p.local.last
		*e = envelope.NewOut(p.session.conn, 0, p.local.out)
		p.markOwnPushes(e)
		if p.local.opened != "" {
			e.OpenTopic(p.local.opened, p.local.at)
		}
		if len(p.session.topics) > 1 {
			e.Flags |= envelope.FlagInterleave
		}
		p.Outbox.Last(p.deps.Replica, p.session.node, e)
	}

	if p.added != "" || len(p.local.unsafe) > 0 {
		p.note()
	}
	if cap(p.local.out) > 1<<20 {
		p.local.out = nil
		p.local.last.Payload = nil
	}
	if p.session != nil && !p.session.unseen.IsZero() {
		w.WakeAt(p.session.unseen)
	}
	if at, ok := p.sessionDeadline(); ok {
		w.WakeAt(at)
	}
}

// flush sends what was written so far. It must leave before the message that closes the connection.
func (p *Entity) flush() {
	if len(p.local.out) > 0 && p.session != nil && p.session.conn != 0 {
		e := envelope.NewOut(p.session.conn, 0, slices.Clone(p.local.out))
		p.markOwnPushes(&e)
		p.Outbox.ToNode(p.session.node, &e)
		p.local.out = p.local.out[:0]
		p.local.pushed = 0
	}
}

// markOwnPushes marks an Out that has pushes of the own stream. Its key names the entity whose method Refused is called if it is not sent.
func (p *Entity) markOwnPushes(e *envelope.Envelope) {
	if p.local.pushed != 0 {
		e.Key = p.Key
		e.Flags = envelope.FlagOwnPushes
	}
}

// send sends frames to the client's connection on its gateway.
func (p *Entity) send(flags envelope.Flags, frames []byte) {
	p.sendTo(p.session.node, p.session.conn, flags, frames)
}

func (p *Entity) sendTo(node envelope.NodeID, conn uint64, flags envelope.Flags, frames []byte) {
	p.Outbox.ToNode(node, new(envelope.NewOut(conn, flags, frames)))
}

// Idle implements shard.Entity: it reports whether the player can leave memory without losing anything.
func (p *Entity) Idle(w *shard.Worker) bool {
	counts := func(g *gave) bool { return !p.local.Tallies.IsOver(w.Now(), g.topic, g.round, w.IdleFor()) }
	switch {
	case p.active():
		return false
	case p.hasParts():
		return !slices.ContainsFunc(p.given, counts) && p.Outbox.Stored()
	}
	return true
}

// hasParts reports whether a game has committed state of this player.
func (p *Entity) hasParts() bool {
	return slices.ContainsFunc(p.parts, func(pt *entity.Part) bool { return pt.IsKept })
}

// Left implements shard.Entity.
func (p *Entity) Left(w *shard.Worker) {
	for _, g := range p.given {
		if p.hasParts() && p.local.Tallies.Has(g.topic, g.round) { // it is added again when the player comes back from the store
			p.local.Tallies.Remove(w.Now(), g.topic, g.round, g.Contribution)
		}
	}

	delete(p.local.unsafe, p)
	p.Outbox.Drop(p.deps.Replica, p.Key, p.hasParts())
	if p.session != nil {
		for _, t := range p.session.topics {
			p.unindex(t)
		}
	}
}

// active reports whether the player has a session, or something still has to happen for the player.
func (p *Entity) active() bool { return p.session != nil || p.HasWork() }

// Banned implements shard.Entity.
func (p *Entity) Banned(w *shard.Worker) {
	p.start()
	p.ReportQuarantine()
	p.finish(w)
}

// EndLetter is entity.Runtime.EndLetter as a message of its own.
func (p *Entity) EndLetter(w *shard.Worker, id uint64, isRetry bool) error {
	p.start()
	defer p.finish(w)
	return p.Runtime.EndLetter(w, id, isRetry)
}
