// Package room runs game rooms. It tracks their members, runs their handlers, and delivers their pushes to the members' sockets.
//
// A room's [Entity] runs on the node that owns the room's key; it holds the members and the game's state. On every node with members'
// sockets, a relay (package gateway/relay) fans out the room's stream to these sockets. A typical sequence:
//
//	room:  Handle(Call)    Ann calls join. The game takes her in, so the room sends Attach to the node of her socket
//	relay: Handle(Attach)  her socket gets the room's stream from here on
//	room:  Handle(Call)    Bob says something, and the game broadcasts it. The room encodes the push once, and sends it to each node once
//	relay: Handle(Push)    the relay writes the push to each member's socket
//
// Pushes are numbered. A relay that misses one asks the room to resend it.
package room

import (
	"slices"
	"time"

	"gamed/internal/base/retry"
	"gamed/internal/entity"
	"gamed/internal/entity/membership"
	"gamed/internal/entity/stoppage"
	"gamed/internal/entity/stream"
	"gamed/internal/entity/tally"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/room/keyed"
	"gamed/internal/room/smallmap"
	"gamed/internal/shard"
	"gamed/internal/shard/resend"
	"gamed/internal/wire/delta"
	"gamed/protocol"
)

// Deps is shared by all rooms of a node. It is immutable.
type Deps struct {
	entity.Deps
	Metrics       *Metrics
	SessionTTL    time.Duration // 0: a room does not look for members whose sessions were lost
	JoinBatchWait time.Duration // the longest time that a join waits for others, see joinBatch; 0: none waits
	Watchlist     *Watchlist
}

// Local is shared by the rooms of one worker. Only that worker uses it.
type Local struct {
	entity.Local
	frames      []byte            // the pushes outside the stream that the current message sends
	message     part.Message      // the message being handled
	callChanges membershipChanges // the membership changes of that message
	view        []byte            // the view that was computed last
	differ      delta.Differ
	clock       clockReader
}

// Entity is the entity of one room.
type Entity struct {
	entity.Runtime

	deps      *Deps
	local     *Local
	topic     string
	game      *entity.Part // nil: there is no such game, or the game does not have this topic
	entries   keyed.Set
	commitAt  time.Time // when to replicate the snapshot; zero: it is replicated
	changedAt time.Time // when the room last changed or was restored; zero: never

	replicatedSnapshot []byte // while commitAt is set: the snapshot that the copies have; nil: it is not known

	members           roster
	inputs            *inputLog // nil: the room has had none
	earlyTickEndedAt  time.Time // when the last tick ended that ran ahead of waiting messages
	removals          removals
	joinBatch         *joinBatch // nil: the room has never had a crowd
	stream            stream.Stream
	views             viewSync
	socketsByGateway  smallmap.Map[envelope.NodeID, int] // the number of members' sockets on each gateway
	collector         collector
	clock             *playClock // nil: the room has not needed one
	ownerless         ownerlessPartitions
	lastAttempt       uint64 // the number of the last probe or attempt to collect
	incarnation       incarnation
	standing          standingPublisher
	relayRetries      *relayRetries // nil: every message to a relay could be sent
	receipts          receipts
	positionTimer     retry.Timer // when to tell the relays the stream's position; stopped: they know it
	rollCall          rollCall
	restorePoint      *restorePoint      // nil: the room has not just been restored
	directPushes      *directPushLimiter // nil: no member has sent a push to a single other member yet
	writers           *writers           // nil: no player has changed the room, or memory has no limit
	exportedReturning int                // this room's share of Metrics.Returning
	listedStatus      *Status            // what Deps.Watchlist has; nil: nothing
	dirty             dirtyFlags
	// The current client call gets its reply immediately. If the player joins with it, the room's pushes wait for the reply (FlagHold).
	repliesAtOnce    bool
	beginsInput      bool // the next handler is for a cast whose change may wait for the tick; see isInput
	watchesStoppages bool // the room sends clock probes even while no countdown is running
}

// New creates the entity of a room's key.
func New(d *Deps, l *Local, key string) *Entity {
	r := &Entity{deps: d, local: l, topic: envelope.TopicOf(key)}
	r.Init(&d.Deps, &l.Local, key, host{r})
	r.removals = removals{room: r}
	r.rollCall = rollCall{room: r}
	r.receipts = receipts{room: r}
	r.collector = collector{room: r}
	r.standing = standingPublisher{room: r}

	name, id, _ := protocol.SplitTopic(r.topic)
	g := d.Games[name]
	if g == nil || g.Room == nil {
		return r
	}

	if g.TopicExists(id) {
		r.game = entity.NewRoomPart(g, r.topic)
		r.views.isSynced = r.game.Caps.IsSynced
		r.views.interval = r.game.Caps.SyncInterval
		r.watchesStoppages = r.game.Caps.WatchesStoppages
	}
	return r
}

// Handle implements shard.Entity.
func (r *Entity) Handle(w *shard.Worker, e *envelope.Envelope) {
	if r.HasOverdueTimers() {
		r.beginMessage()
		r.RunDue(w)
		r.finishMessage(w)
	}
	if r.IsFromFormerOwner(e) || r.tryQueueJoinForBatch(w, e) {
		return
	}

	r.executeBatchedJoins(w)
	r.runTickIfOverdue(w)
	r.beginMessage()
	switch e.Kind {
	case envelope.Call, envelope.Cast, envelope.NodeCall:
		r.handleCall(w, e)
	case envelope.AskAttach:
		envelope.Open(e, func(m *stream.AskAttach) { r.rollCall.handleAttachRequest(w, m) })
	case envelope.SocketsClosed:
		envelope.Open(e, func(m *stream.SocketsClosed) { r.handleSocketsClosed(w, m) })
	case envelope.Resend:
		envelope.Open(e, func(m *stream.Resend) { r.resendPushesToRelay(w, m.Node, m.After) })
	case envelope.Receipt:
		envelope.Open(e, func(m *stream.Receipt) { r.receipts.confirm(w.Now(), m) })
	case envelope.Resume:
		envelope.Open(e, func(m *membership.Resume) { r.handleResume(w, e, m) })
	case envelope.Leave:
		envelope.Open(e, func(m *membership.Leave) {
			r.removeMemberOfEndedSession(w, e.From, m.Session)
			r.Outbox.Route(new(e.Reply(part.Reply{Set: true, Code: protocol.CodeOK})))
		})
	case envelope.RemovalSeen:
		envelope.Open(e, r.removals.confirm)
	case envelope.Dropped:
		envelope.Open(e, func(m *membership.Dropped) {
			r.handleSocketClosed(w, m)
			r.Outbox.Route(new(e.Reply(part.Reply{Set: true, Code: protocol.CodeOK})))
		})
	case envelope.ClockReply:
		envelope.Open(e, func(m *stoppage.ClockReply) { r.handleClockReply(w, m) })
	case envelope.CallBarrier:
		envelope.Open(e, func(m *stoppage.CallBarrier) {
			r.Outbox.ToNode(m.Gateway, envelope.Pack("", (*stoppage.CallBarrierPassed)(m)))
		})
	case envelope.Tallied:
		envelope.Open(e, func(m *tally.Tallied) { r.collector.merge(w, m) })
	default:
		r.HandleCommon(w, e)
	}

	r.finishMessage(w)
	r.chargeSender(e)
	r.evictIfVacant(w)
}

// beginMessage prepares for one message.
func (r *Entity) beginMessage() {
	r.Start()
	r.local.frames = r.local.frames[:0]
	r.dirty = 0
}

// finishMessage ends a message in four stages, each of which depends on those before it:
//
//  1. The work that its handlers have left is completed.
//  2. The play clock runs. Its probe has to follow the pushes of stage 1.
//  3. The changes are committed, and the output enters the outbox. No handler may change the room from here on.
//  4. Operators see the result, and the next wake-up is scheduled.
func (r *Entity) finishMessage(w *shard.Worker) {
	r.completeHandlers(w)
	r.resendPushesIfBusyAfterRestore(w)

	r.runClock(w)

	r.recordChanges(w)
	r.Finish(w)

	r.publishStatusForOperators(r.currentStatus(w))
	r.exportReturning(r.members.awaited)
	r.scheduleWakeUps(w)
	r.members.currentCall = nil // otherwise an idle room keeps its last payload in memory
}

// completeHandlers does the work that handlers leave behind. A close comes first, so that no waiting call runs in a closed room. Views come
// last, so that they show the result.
func (r *Entity) completeHandlers(w *shard.Worker) {
	r.CloseIfAsked(w)
	r.runLateCalls(w)
	r.finishInputs(w)
	r.closeIfEnded(w)
	r.sendDueViews(w)
}

func (r *Entity) recordChanges(w *shard.Worker) {
	if r.dirty&dirtyClock != 0 && r.clock != nil {
		r.clock.sinceSaved = 0
	}
	if r.dirty != 0 {
		r.putDirtySections(&r.local.Change, r.dirty)
	}
	r.commitDeferredSnapshotIfNeeded(w.Now())
	if r.HasChanged() {
		r.changedAt = w.Now()
	}
	if r.Monitors.HasLife() && !r.isAliveForMonitors() {
		r.ReportEnd(part.DownEnded)
	}
	if r.members.Len() == 0 && len(r.stream.Frames()) > 0 {
		r.stream.ClearHistory(&r.local.Change)
	}
}

// Wake implements shard.Entity: it runs all work that is due.
func (r *Entity) Wake(w *shard.Worker) {
	r.executeBatchedJoins(w)
	r.beginMessage()
	r.RunDue(w)

	r.removals.retry(w.Now())
	r.collector.retry(w, false)
	if path := r.Sender().ToAll(envelope.Attach); !r.relayRetries.isEmpty() && r.relayRetries.timer.IsDue(w.Now(), path) {
		r.resendFailedRelayMessages(w)
		r.relayRetries.timer.Sent(w.Now(), resend.Urgent, path)
	}
	if r.positionTimer.IsDue(w.Now()) {
		r.positionTimer.Stop()
		r.sendToRelays(new(r.relayMessageBuilderAfterFlush().Position(r.stream.Offset())))
	}
	r.rollCall.retry(w.Now())
	r.receipts.runDue(w.Now())

	r.finishMessage(w)
	r.evictIfVacant(w)
}

func (r *Entity) scheduleWakeUps(w *shard.Worker) {
	r.scheduleClockWakeUp(w)
	r.positionTimer.Schedule(w)
	r.removals.schedule(w)
	r.rollCall.schedule(w)
	r.receipts.schedule(w.Now(), w)
	r.collector.schedule(w)
	if !r.commitAt.IsZero() {
		w.WakeAt(r.commitAt)
	}

	if !r.relayRetries.isEmpty() {
		r.relayRetries.timer.Schedule(w)
	}
}

// CanEvict implements shard.Entity: it reports whether the room can be evicted without losing anything.
func (r *Entity) CanEvict(w *shard.Worker) bool {
	if r.hasMembersOrWork() || r.NeedsMemoryForTimers(w.Now()) {
		return false
	}
	return !r.hasLastingState() || r.Outbox.IsStored()
}

// hasLastingState reports whether the store must keep the room when it is evicted.
func (r *Entity) hasLastingState() bool { return r.hasCommittedState() || r.Timers.Len() > 0 }

// hasMembersOrWork reports whether the room has members, or something still has to happen in it.
func (r *Entity) hasMembersOrWork() bool {
	hasMemberships := r.members.Len() > 0 || !r.removals.isEmpty()
	hasRounds := !r.collector.isEmpty() || r.hasCountdowns()
	return hasMemberships || hasRounds || r.HasWork()
}

// hasNothingToReplicate reports whether the room has no state to replicate.
func (r *Entity) hasNothingToReplicate() bool { return !r.hasMembersOrWork() && !r.hasLastingState() }

// OnEvicted implements shard.Entity.
func (r *Entity) OnEvicted(w *shard.Worker) {
	r.Evict(w, r.hasLastingState())
}

// OnMoved implements shard.Entity.
func (r *Entity) OnMoved(w *shard.Worker) {
	r.publishStatusForOperators(Status{})
	r.exportReturning(0)
	r.Runtime.Moved(w)
}

// hasCommittedState reports whether the game has committed state.
func (r *Entity) hasCommittedState() bool { return r.game != nil && r.game.HasSnapshot }

// isAliveForMonitors reports whether the room exists for those who monitor it: it has members, state, timers, or rounds.
func (r *Entity) isAliveForMonitors() bool {
	return r.hasCommittedState() || r.hasCountdowns() || r.members.Len()+r.Timers.Len() > 0 || !r.collector.isEmpty()
}

// OnQuarantined implements shard.Entity.
func (r *Entity) OnQuarantined(w *shard.Worker) {
	r.beginMessage()
	r.ReportQuarantine()
	r.finishMessage(w)
}

// Summary returns what the list of rooms shows. A room that is not live has no members, state or timers.
func (r *Entity) Summary() (topic string, members, stateBytes int, isLive bool) {
	if r.game == nil {
		return r.topic, 0, 0, false
	}
	return r.topic, r.members.Len(), host{r}.StateBytes(), r.isAliveForMonitors()
}

// Members returns the members in the order in which they joined.
func (r *Entity) Members() []string { return slices.Collect(r.members.Each) }

// RetryOrDropMessage resends or drops a stuck message at an operator's request. It wraps entity.Runtime.RetryOrDropMessage in beginMessage
// and finishMessage, so that the change is committed.
func (r *Entity) RetryOrDropMessage(w *shard.Worker, id uint64, isRetry bool) error {
	r.beginMessage()
	defer r.finishMessage(w)
	return r.Runtime.RetryOrDropMessage(w, id, isRetry)
}

// Tables returns the room's key-value tables and leaderboards. The caller must not change them.
func (r *Entity) Tables() *keyed.Set { return &r.entries }
