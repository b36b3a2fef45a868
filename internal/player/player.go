// Package player implements the player entity: the session, the player's own push stream, and each game's player part.
//
// The worker gives the player's [Entity] one message at a time. A typical session:
//
//	Hello   the client connected. The player gets a session, or resumes the one it has; the client gets WELCOME
//	Frames  the client's calls. The player part executes each of them. If a call changed something, its reply is cached under its ref
//	Frames  the client lost an answer and sends the call again. It gets the cached reply; the call is not executed a second time
//	Gone    the socket ended. The session waits for the client for SessionTTL, then it ends
//
// All output to the client from one message is sent in a single write, at the end of the message.
//
// The packages accounts, tallies, standings, queries and roomchecks each implement one feature. They see the player only through an
// interface that they declare. A feature that has work at the end of each message adds a step in steps.go.
package player

import (
	"slices"
	"time"

	"gamed/internal/entity"
	"gamed/internal/entity/membership"
	"gamed/internal/entity/stream"
	"gamed/internal/entity/tally"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/player/accounts"
	"gamed/internal/player/roomchecks"
	"gamed/internal/player/standings"
	"gamed/internal/player/tallies"
	"gamed/internal/shard"
	"gamed/internal/wire"
	"gamed/internal/wire/delta"
)

// Deps is shared by all players of a node. Only its caches and its records of evicted players change.
type Deps struct {
	entity.Deps
	SessionTTL  time.Duration
	HeartbeatMS int64
	Limits      wire.Limits
	Degraded    func() bool
	PlaysCutOff bool // a node without a majority keeps its sockets: the policy is "available"
	Metrics     *Metrics
	Standings   standings.Cache
	evicted     evictedPlayers
}

// Local is shared by the players of one worker. Only that worker uses it.
type Local struct {
	entity.Local

	Subscribers *standings.Subscribers[follower]
	Tallies     *tally.Set
	Recorder    *tallies.Recorder

	out          output
	partServices partServices

	// Caches.
	sessionTopics []string // the topics whose parts are told about sessions; nil: not known yet
	eventNames    eventNames
	framePart     *entity.Part // Context is still set up for this part, so the next call of the same socket read can reuse it

	// Scratch space, which saves allocations.
	call         clientCall
	msg          part.Message
	differ       delta.Differ
	meterScratch []byte
	prefetchSum  byte // keeps the compiler from removing the reads of replyCache.prefetchRingIntoCPUCache
}

// output is what the current message has produced for the client.
type output struct {
	frames       []byte
	hasOwnPushes bool   // frames has pushes of the own stream, or of own views
	topicToOpen  string // the gateway holds back this topic's stream until the client has the frames
	openOffset   uint64 // the offset after which the stream of topicToOpen continues

	envelope envelope.Envelope // carries the frames, without an allocation
}

func (o *output) reset() {
	o.frames = o.frames[:0]
	o.hasOwnPushes = false
	o.topicToOpen = ""
}

// NewLocal creates the shared state of one worker's players.
func NewLocal(set *tally.Set) *Local {
	l := &Local{Tallies: set, eventNames: eventNames{all: map[string]string{}}}
	l.Recorder = tallies.NewRecorder(set, &l.Local)
	l.Subscribers = standings.NewSubscribers(func(e shard.Entity) follower { return follower{e.(*Entity)} })
	return l
}

// Shrink frees the buffers and maps that a crowd has grown. Call it between two messages.
func (l *Local) Shrink() {
	l.Local.Shrink()
	l.out = output{}
	l.meterScratch = nil
	l.Subscribers.Shrink()
}

// GamesChanged invalidates the worker's cached view of Deps.Games. Only gametest changes them.
func (l *Local) GamesChanged() {
	l.sessionTopics = nil
}

// Bounds of one player.
const (
	maxParts = 256 // game parts in memory, each for one topic
	// if the session is in more topics than this, a room whose only member is this player keeps only a short history of pushes; see
	// envelope.FlagManyTopics
	fewTopics = 4
	maxTopics = 128 // topics whose room has the session as a member; see also admission.checkJoinLimit
)

// Entity is one player.
type Entity struct {
	entity.Runtime

	deps          *Deps
	local         *Local
	session       *session        // nil: the player has no session
	recentTopics  []recentTopic   // oldest first. It outlives the session, because a new session leaves all topics at once
	lastEndings   *sessionEndings // of the last session; nil: it had none
	parts         []*entity.Part
	ownStream     stream.Stream
	pendingHellos []pendingHello // connections whose HELLO waits for their gateway's confirmation, in the order of arrival
	dirty         dirtyFlags
	isRestored    bool
	hasLoggedIn   bool                // rooms may know the player's name, for example on a board; never set for a guest
	roomChecks    *roomchecks.Checker // nil if no part ends with its room
	footprint     *footprint
	sections      sectionMeter
	account       *accounts.Account // nil: the player is neither linked, erased nor banned
	contributions tallies.Contributions
}

// New creates the entity of a player's key.
func New(d *Deps, l *Local, key string) *Entity {
	p := &Entity{deps: d, local: l}
	p.Init(&d.Deps, &l.Local, key, host{p})
	return p
}

// Name returns the player's name.
func (p *Entity) Name() string { return p.Key[len(envelope.PlayerPrefix):] }

// Handle implements shard.Entity.
func (p *Entity) Handle(w *shard.Worker, e *envelope.Envelope) {
	if p.IsFromFormerOwner(e) {
		return
	}
	p.local.Subscribers.DeliverPending(w, follower{p})
	if p.HasOverdueTimers() {
		p.Wake(w)
	}

	p.beginMessage()
	if e.Kind == envelope.Hello && e.Alias() != "" {
		accountOwner{p}.EnsureAccount()
	}
	if p.account != nil && p.account.Intercept(w, e) {
		p.finishMessage(w)
		return
	}

	switch e.Kind {
	case envelope.Frames:
		p.handleClientFrames(w, e)
	case envelope.Hello:
		p.handleHello(w, e)
	case envelope.Gone:
		p.handleSocketClosed(w, e)
	case envelope.Seen:
		p.resendPushesAfterGatewayOffset(w, e)
	case envelope.Call, envelope.Cast:
		p.handleEntityCall(w, e)
	case envelope.Reply:
		p.handleReply(w, e)
	case envelope.Removed:
		envelope.Open(e, func(m *membership.Removed) { p.handleRemovedFromRoom(w, m, e.Hops > 0) })
	case envelope.CallBarrier:
		envelope.Open(e, p.passCallBarrier)
	case envelope.NodeCall:
		p.handleNodeCall(w, e)
	case envelope.Lifetime:
		p.roomChecks.RequestPass(roomchecks.SweepPass)
	case envelope.Backlog:
		p.pauseUnsolicitedPushes(w.Now(), e)
	case envelope.AskMember:
		envelope.Open(e, func(m *membership.AskMember) { p.handleMembershipQuery(w, m) })
	default:
		p.HandleCommon(w, e)
	}

	p.finishMessage(w)
	isFromRoom := e.Kind == envelope.Removed || e.Kind == envelope.AskMember || e.Kind == envelope.AskAck
	isFromEntity := e.Kind == envelope.Call || e.Kind == envelope.Cast || isFromRoom
	isFromNode := e.Kind == envelope.Hello || e.Kind == envelope.CallBarrier || e.Kind == envelope.NodeCall

	// Evict an entity that exists only because of this message: clients choose the names that games ask about, and a login may have been
	// rejected.
	if (isFromEntity || isFromNode) && p.isPristine() && !p.hasRecentTopics(w.Now(), 1) {
		w.Evict()
	}
}

// isPristine reports whether the entity has nothing that a new one would not have.
func (p *Entity) isPristine() bool {
	isUsed := len(p.pendingHellos)+p.contributions.Len() > 0 || p.ownStream.Offset() > 0 || p.HasHistory()
	return !p.isRestored && !isUsed && !p.hasStateToReplicate()
}

// Wake implements shard.Entity: it runs all work that is due.
func (p *Entity) Wake(w *shard.Worker) {
	p.beginMessage()
	now := w.Now()
	p.RunDue(w)
	p.handleSessionTimeouts(w)
	if s := p.session; s != nil && s.offsetQuery.IsDue(now, p.pathToGateway()) {
		p.askGatewayForPushOffset(now)
	}
	p.finishMessage(w)
}

// beginMessage prepares for one message. finishMessage records what the message changed, sends what it produced, and schedules the next
// wake-up.
func (p *Entity) beginMessage() {
	p.local.out.reset()
	p.local.framePart = nil
	p.Start()
	p.dirty = 0
	if s := p.session; s != nil && (s.isGatewayInPlay || s.offsetQuery.IsSet()) { // during the query the gateway is not told of a play
		p.addPlaysIfExpired()
	}
}

func (p *Entity) finishMessage(w *shard.Worker) {
	for _, step := range beforeCommit {
		step(p, w)
	}
	if p.dirty != 0 {
		p.putDirtySections(&p.local.Change, p.dirty)
	}

	p.Finish(w)
	p.sections.commit(&p.local.Change)
	if p.session != nil && p.session.conn != 0 {
		p.sendOutputToGateway(w)
	}

	for _, step := range afterCommit {
		step(p, w)
	}
	if cap(p.local.out.frames) > 1<<20 {
		p.local.out.frames = nil
		p.local.out.envelope.Payload = nil
	}
}

// sendOutputToGateway sends what one message has produced for the session's connection, if anything.
func (p *Entity) sendOutputToGateway(w *shard.Worker) {
	inPlay, isNews := p.inPlayFlag(w)
	if len(p.local.out.frames)+len(p.local.out.topicToOpen) == 0 && !isNews {
		return
	}

	e := &p.local.out.envelope
	*e = envelope.NewOut(p.session.conn, 0, p.local.out.frames)
	p.flagIfHasOwnPushes(e)
	e.Flags |= inPlay
	if p.local.out.topicToOpen != "" {
		e.OpenTopic(p.local.out.topicToOpen, p.local.out.openOffset)
	}
	if len(p.session.topics) > 1 {
		e.Flags |= envelope.FlagInterleave
	}
	p.Outbox.SendAfterCommit(p.deps.Replica, p.session.node, e)
}

// flushToClient sends what was written so far. It must leave before the message that closes the connection.
func (p *Entity) flushToClient() {
	if len(p.local.out.frames) > 0 && p.session != nil && p.session.conn != 0 {
		e := envelope.NewOut(p.session.conn, 0, slices.Clone(p.local.out.frames))
		p.flagIfHasOwnPushes(&e)
		p.Outbox.ToNode(p.session.node, &e)
		p.local.out.frames = p.local.out.frames[:0]
		p.local.out.hasOwnPushes = false
	}
}

// flushIfLarge splits the output of one message, which could otherwise exceed envelope.MaxSize.
func (p *Entity) flushIfLarge() {
	if len(p.local.out.frames) > envelope.MaxSize/4 {
		p.flushToClient()
	}
}

// flagIfHasOwnPushes flags an Out envelope that has pushes of the player's own stream. It also puts the player's key into the envelope, so
// that this player's HandleUnsentPushes is called if the envelope cannot be sent.
func (p *Entity) flagIfHasOwnPushes(out *envelope.Envelope) {
	if p.local.out.hasOwnPushes {
		out.Key = p.Key
		out.Flags = envelope.FlagOwnPushes
		out.FromTerm = p.deps.Replica.Router.Table().Assignments[shard.PartitionOf(p.Key)].OwnerTerm
	}
}

// sendToClient sends frames to the client's connection on its gateway.
func (p *Entity) sendToClient(flags envelope.Flags, frames []byte) {
	p.sendToConn(p.session.node, p.session.conn, flags, frames)
}

func (p *Entity) sendToConn(gateway envelope.NodeID, conn uint64, flags envelope.Flags, frames []byte) {
	p.Outbox.ToNode(gateway, new(envelope.NewOut(conn, flags, frames)))
}

// CanEvict implements shard.Entity: it reports whether the player can be evicted without losing anything.
func (p *Entity) CanEvict(w *shard.Worker) bool {
	switch {
	case p.hasSessionOrWork() || p.NeedsMemoryForTimers(w.Now()) || standings.NeedsMemory(follower{p}):
		return false
	case p.hasLastingState():
		return !p.local.Recorder.IsStillCounted(w, &p.contributions, p.isSettledIn) && p.Outbox.IsStored()
	}
	return true
}

func (p *Entity) isSettledIn(topic string) bool {
	pt := p.findPart(topic)
	return pt != nil && pt.IsSettled
}

// hasCommittedGameState reports whether a game has committed state of this player.
func (p *Entity) hasCommittedGameState() bool {
	return slices.ContainsFunc(p.parts, func(pt *entity.Part) bool { return pt.HasSnapshot })
}

// hasLastingState reports whether the store must keep the player when it is evicted.
// Without a store, a login alone does not count: it would keep every visitor in memory.
func (p *Entity) hasLastingState() bool {
	hasAccount := p.account.HasState() || p.hasLoggedIn && p.deps.Replica.HasStore()
	return p.hasCommittedGameState() || p.Timers.Len() > 0 || hasAccount
}

// OnEvicted implements shard.Entity.
func (p *Entity) OnEvicted(w *shard.Worker) {
	p.keepCharge(w.Now())
	p.local.Recorder.Evict(w.Now(), contributor{p}, p.hasLastingState())
	p.Evict(w, p.hasLastingState(), standings.FollowedTopics(follower{p})...)
	p.local.Subscribers.RemoveAll(follower{p})
}

// hasSessionOrWork reports whether the player has a session, or something still has to happen for the player.
func (p *Entity) hasSessionOrWork() bool { return p.session != nil || p.HasWork() }

// OnQuarantined implements shard.Entity.
func (p *Entity) OnQuarantined(w *shard.Worker) {
	p.beginMessage()
	p.ReportQuarantine()
	p.finishMessage(w)
}

// RetryOrDropMessage runs entity.Runtime.RetryOrDropMessage, and commits its changes as at the end of a message.
func (p *Entity) RetryOrDropMessage(w *shard.Worker, id uint64, isRetry bool) error {
	p.beginMessage()
	defer p.finishMessage(w)
	return p.Runtime.RetryOrDropMessage(w, id, isRetry)
}
