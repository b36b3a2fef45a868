package player

import (
	"encoding/binary"
	"slices"
	"strings"
	"time"

	"gamed/internal/entity"
	"gamed/internal/entity/membership"
	"gamed/internal/entity/outcome"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/replica"
	"gamed/internal/shard"
	"gamed/internal/shard/actor"
	"gamed/internal/wire"
	"gamed/protocol"
)

// clientCall is a call that runs in the client's name.
type clientCall struct {
	wire.Call
	origin   callOrigin
	age      time.Duration  // since its gateway has received it
	priority envelope.Flags // FlagUrgent, FlagHeavy or neither

	hasExpiredToken bool
}

// callOrigin says why a call runs. Only a call from the socket is ever shed.
type callOrigin uint8

const (
	fromSocket   callOrigin = iota
	afterParking            // it has waited for the room's reply, so the player knows the room's current state
	forState                // it is a join with which the entity gets a topic's state for its client
)

// stateTopic returns the topic whose state the call requests, or "".
func (c *clientCall) stateTopic() string {
	if membership.IsStateRef(c.Ref) { // its origin changes if it is parked
		return string(c.Topic)
	}
	return ""
}

// openCall is a call of the client that has started and has no reply yet.
type openCall struct {
	ref         uint64
	fingerprint uint64           // a hash of the call; 0: not known, because another owner began the call
	forwarded   *forwardedCall   // set when a room has to reply; nil: the player's game part has deferred its reply
	deferral    outcome.Deferral // unless it is forwarded
	stateTopic  string           // a topic: the call was not made by the client but by requestTopicState
}

// isReplicated reports whether the open call is recorded in the player's replicated state. A call whose reply the game has deferred is,
// because the next owner must not execute it again. A call that was forwarded to a room is not, because the room deduplicates it.
func (o *openCall) isReplicated() bool { return o.forwarded == nil && o.stateTopic == "" }

func (o *openCall) isParkedIn(topic string) bool {
	return o.forwarded != nil && o.forwarded.blockedCall != nil && o.forwarded.Topic == topic
}

// handleClientFrames handles the frames that the gateway read from the client's socket in one piece.
func (p *Entity) handleClientFrames(w *shard.Worker, e *envelope.Envelope) {
	if i := p.pendingHelloIndex(e); i >= 0 {
		p.bufferCallsBehindHello(&p.pendingHellos[i], e)
		return
	}
	if p.session == nil {
		p.sendSessionUnknown(e)
		return
	}

	if !p.isFromSessionConn(e) { // either the socket was replaced, or its HELLO has not come yet
		if b := shard.RefuseFrames(nil, e.Payload, errNotHere); len(b) > 0 {
			p.sendToConn(p.gatewayOf(e), e.Conn, 0, b)
		}
		// Ask the gateway which pushes this connection has received. The gateway replies if the client has received WELCOME. The socket was
		// replaced then, and resendPushesAfterGatewayOffset closes it.
		p.Outbox.ToNode(p.gatewayOf(e), new(envelope.NewAskSeen(p.Key, e.Conn)))
		return
	}

	p.session.inherited.client = max(p.session.inherited.client, e.Ref)
	call := &p.local.call
	call.hasExpiredToken = e.Flags.Has(envelope.FlagExpired)
	call.age = 0
	if e.Received > 0 {
		call.age = max(p.deps.Clock.Of(w.Now()).Sub(time.UnixMilli(int64(e.Received))), 0) // an absurd time only makes the call look old
	}

	b := e.Payload
	calls := uint64(0)
	p.local.prefetchSum ^= p.session.replies.prefetchRingIntoCPUCache(len(b))

	for len(b) >= wire.LengthSize && p.session != nil {
		n := int(binary.BigEndian.Uint32(b))
		if n < 1 || n > len(b)-wire.LengthSize {
			break
		}

		body := b[wire.LengthSize : wire.LengthSize+n]
		b = b[wire.LengthSize+n:]
		if call.Parse(body) {
			p.handleClientCall(w, call)
			p.flushIfLarge()
			calls++
		} else if r, ok := wire.ParseReply(body); ok && r.Ref > 0 {
			// the gateway rejected the call; the client may retry it with this ref
			if status, _ := p.session.replies.lookup(r.Ref); status == refNew { // otherwise the call was answered before
				p.session.replies.raiseHighestRef(r.Ref)
				p.session.replies.allowRetry(r.Ref)
			}
		}
	}

	p.deps.Metrics.calls.Add(calls) // one atomic operation per read, not per call, because it waits for all writes before it
	p.deps.Metrics.Reads.Inc()
}

// gatewayOf returns the node that an envelope of a connection came from.
func (p *Entity) gatewayOf(e *envelope.Envelope) envelope.NodeID {
	if e.Node.IsZero() {
		return p.deps.Replica.Router.Self()
	}
	return e.Node
}

// isFromSessionConn reports whether e comes from the session's current connection.
func (p *Entity) isFromSessionConn(e *envelope.Envelope) bool {
	return p.session.conn == e.Conn && p.session.node == p.gatewayOf(e)
}

// sendSessionUnknown tells the client that this node does not have its session any more.
func (p *Entity) sendSessionUnknown(e *envelope.Envelope) {
	f := wire.AppendGoaway(nil, wire.Goaway{Code: protocol.CodeUnavailable,
		Reason: "unknown session: send hello again", RetryMS: 100})
	p.sendToConn(p.gatewayOf(e), e.Conn, envelope.FlagClose, f)
}

// handleClientCall begins one call of the client. A duplicate gets the original reply and is not executed again.
func (p *Entity) handleClientCall(w *shard.Worker, c *clientCall) {
	s := p.session
	if s.hasRefusedExpiredCall() {
		return
	}

	ref := c.Ref
	p.dirty &^= dirtyState // what earlier calls of the same read changed does not count for this one
	if p.HasUnstoredParts() {
		p.chooseBarrier(string(c.Topic))
	}

	if ref>>48 == stateRefBase>>48 || isCastRef(ref) { // such a call would get no reply, so its gateway would retry it with its original age
		p.refuseWithoutCaching(ref, reservedRef)
		return
	}
	mayBeUsed := ref <= s.replies.highestRef || ref <= s.highestLostRef || len(s.openCalls) > 0
	if ref != 0 && mayBeUsed && p.handleIfDuplicateCall(&c.Call) {
		return
	}
	if c.hasExpiredToken && !p.admitExpiredCall(w, c) {
		return
	}

	if ref != 0 {
		s.replies.raiseHighestRef(ref)
	}
	p.dispatchCall(w, c)
}

// chooseBarrier makes the next output to the client wait for the store only if the player part for this topic has unpersisted changes. What
// earlier calls in the same socket read have changed in other topics does not matter.
func (p *Entity) chooseBarrier(topic string) {
	if p.IsUnstored(topic) == (p.Outbox.Barrier == replica.AfterDurable) {
		return
	}
	p.flushToClient()
	p.Outbox.Barrier = replica.AfterCopies
	p.DependOn(topic)
}

// refuseBypassingOutbox rejects a call at once, ahead of everything that waits in the outbox.
func (p *Entity) refuseBypassingOutbox(ref uint64, a *part.Reply) {
	f := wire.AppendReplyError(nil, ref, a.Code, a.Text, a.Retry.Milliseconds())
	// an error means that the gateway is gone, and the socket with it
	_ = p.deps.Replica.Router.ToNode(p.session.node, new(envelope.NewOut(p.session.conn, 0, f)))
	p.deps.Metrics.countFailure(a.Code)
}

// handleIfDuplicateCall handles a call whose ref may have been used. It returns false if the call has to be executed.
func (p *Entity) handleIfDuplicateCall(c *wire.Call) (isHandled bool) {
	s := p.session
	ref := c.Ref
	if i := s.openCallIndex(ref); i >= 0 {
		o := &s.openCalls[i]
		if isDifferentCall(o.fingerprint, c) {
			p.refuseWithoutCaching(ref, entity.UsedRef)
		} else if o.fingerprint == 0 {
			o.fingerprint = fingerprintOf(c)
		}
		return true // the same call is being executed; its reply will come
	}

	switch status, cached := s.replies.lookup(ref); {
	case ref <= s.highestLostRef:
		p.refuseWithoutCaching(ref, lostRef)
	case status == refNew:
		return false
	case status == refStale:
		p.refuseWithoutCaching(ref, staleRef)
	case isDifferentCall(cached.fingerprint, c) && cached.isRefusal():
		s.replies.remove(ref)
		p.local.Change.Delete(replySectionName(ref))
		return false
	case isDifferentCall(cached.fingerprint, c):
		p.refuseWithoutCaching(ref, entity.UsedRef)
	case s.canReexecuteJoin(c, cached):
		return false
	case p.IsInDoubt(cached.code()):
		p.refuseBypassingOutbox(ref, &replica.InDoubt)
	default:
		if a := p.Refusal(); a != nil && a.Code == protocol.CodeUnavailable { // its reply waits for an unavailable store
			p.refuseBypassingOutbox(ref, a)
			break
		}
		p.local.out.frames = append(p.local.out.frames, cached.frame...)
		p.deps.Metrics.Retries.Inc()
	}
	return true
}

// dispatchCall admits a call, and passes it to the player part for the topic, or to the topic's room.
func (p *Entity) dispatchCall(w *shard.Worker, c *clientCall) {
	a := admission{player: p, worker: w, call: c}
	switch {
	case !a.admit():
		a.sendRejection()
	case a.isForOwnView:
		p.handleViewCall(c, a.part.Topic, a.event)
	case a.part == nil:
		p.forwardToRoom(w, c, string(c.Topic), a.event, c.Payload)
	default:
		p.callPart(w, c, a.part, a.event)
	}
}

// callPart runs the player part's handler for an admitted call, and applies the handler's effects.
func (p *Entity) callPart(w *shard.Worker, c *clientCall, pt *entity.Part, event string) {
	s := p.session
	ref := c.Ref
	if awaited := p.prerequisiteOf(c, pt, event); awaited.event != "" {
		p.parkCall(w, c, awaited)
		return
	}

	f := p.prepareHandlerContext(w, pt) // the frame is large, so its fields are set in place instead of copied
	m := &p.local.msg
	m.Event = event
	m.Payload = c.Payload
	m.From.Player = p.Name()
	m.From.Topic = pt.Topic
	m.Client = true
	m.Role = s.role
	m.IsFromGuests = s.role == part.GuestRole
	f.Message = m
	f.Wants = ref != 0
	f.To.Ref = ref
	f.Age = c.age
	p.local.partServices.origin = c.origin
	p.local.partServices.awaited = prerequisite{}

	out := p.Call(w, pt)
	p.pauseIfVetoed(w.Now(), pt, &out.Reply)
	switch {
	case out.Forward && pt.Game().Room == nil:
		p.replyAtOnce(c, &noEvent)
	case out.CatchUp:
		p.parkCall(w, c, currentStanding)
	case p.local.partServices.awaited.event != "":
		p.parkCall(w, c, p.local.partServices.awaited)
	case out.Rewritten != nil:
		p.forwardRewrittenCall(w, c, out.Rewritten.Event, out.Rewritten.Payload)
	case out.Forward && ref == 0 && event == joinEvent && pt.Caps.AmendsView:
		if p.giveRefToCast(c) {
			p.forwardToRoom(w, c, pt.Topic, event, c.Payload)
		}
	case out.Forward:
		p.forwardToRoom(w, c, pt.Topic, event, c.Payload)
	case out.Deferred:
		p.addOpenCall(c, openCall{fingerprint: fingerprintOf(&c.Call), deferral: outcome.NewDeferral(w.Now())})
	default:
		p.replyAtOnce(c, &out.Reply)
	}

	if p.dirty&dirtyState == 0 && len(out.Effects) == 0 { // a read
		return
	}
	if !out.Forward {
		s.history.add(ref, pt.Topic, event)
	}
	p.Execute(w, pt, out)
}

// fingerprintOf hashes a call for deduplication.
func fingerprintOf(c *wire.Call) uint64 { return actor.Fingerprint(c.Topic, c.Event, c.Payload) }

// isDifferentCall reports whether c differs from the call with this fingerprint. A fingerprint of 0 is not known and matches every call.
func isDifferentCall(fingerprint uint64, c *wire.Call) bool {
	return fingerprint != 0 && fingerprint != fingerprintOf(c)
}

// Replies to calls that are not executed because their ref was used before, or is reserved.
var (
	staleRef    = part.Failed(protocol.CodeStaleRef, -1, "this ref is older than the cached replies")
	reservedRef = part.Failed(protocol.CodeInvalid, -1, "this ref is reserved for the server: count refs from 1")
	lostRef     = part.Failed(protocol.CodeSessionLost, -1, "this ref was used in a session that is gone")
)

// refuseWithoutCaching replies to a call that is not executed. It leaves the reply that is cached under the ref unchanged.
func (p *Entity) refuseWithoutCaching(ref uint64, a part.Reply) {
	p.local.out.frames = wire.AppendReplyError(p.local.out.frames, ref, a.Code, a.Text, -1)
	p.deps.Metrics.countFailure(a.Code)
}

// Replies to calls whose topic has no handler.
var (
	noTopic      = part.Failed(protocol.CodeNotFound, -1, "no such topic")
	noGame       = part.Failed(protocol.CodeNotFound, -1, "no such game")
	noEvent      = part.Failed(protocol.CodeNotFound, -1, "no such event")
	noPart       = part.Failed(protocol.CodeNotFound, -1, "the game has no player part")
	tooManyParts = part.Failed(protocol.CodeBusy, time.Second, "you are in too many topics")
)

// findOrCreatePart returns the player part that handles a topic's calls, and creates it if there is none. pt is nil if the game has only a
// room. refusal is nil, or the reply that rejects the call.
func (p *Entity) findOrCreatePart(topic []byte) (pt *entity.Part, g *part.Game, refusal *part.Reply) {
	for _, pt := range p.parts {
		if pt.Topic == string(topic) && pt.Game().Player != nil { // otherwise it is only a placeholder for stored state
			return pt, pt.Game(), nil
		}
	}

	name, id, ok := protocol.SplitTopic(topic)
	if !ok {
		return nil, nil, &noTopic
	}

	g = p.deps.Games[string(name)]
	if string(topic) == part.PushTopic {
		g = &pushGame
	}
	if g == nil {
		return nil, nil, &noGame
	}
	if !g.TopicExists(string(id)) {
		return nil, nil, &noTopic
	}
	if g.Player == nil {
		return nil, g, nil
	}

	pt = entity.NewPlayerPart(g, string(topic))
	if pt.EndsWithRoom {
		p.ensureRoomChecks()
	}
	p.roomChecks.CheckLimit(maxParts)
	if !p.addPart(pt) {
		p.ReportLockout(pt.Topic, maxParts, p.parts[maxParts/2].Topic)
		return nil, nil, &tooManyParts
	}
	return pt, g, nil
}

// addPart adds pt, the player part for one topic. If the player has maxParts of them, it evicts one that has no state and waits for
// nothing. So a client cannot fill the memory by naming topics. Topics without an id do not count toward the limit: each game has only one,
// and a Deliver to "bank:" must not wait forever.
func (p *Entity) addPart(pt *entity.Part) bool {
	isFixed := func(pt *entity.Part) bool { return !hasID(pt.Topic) }
	if len(p.parts) < maxParts || isFixed(pt) || len(slices.DeleteFunc(slices.Clone(p.parts), isFixed)) < maxParts {
		p.parts = append(slices.Grow(p.parts, 1), pt)
		return true
	}

	for i, old := range p.parts {
		isBlank := !old.HasSnapshot && !isFixed(old) && !p.Timers.InScope(old.Topic)
		if isBlank && !p.session.isMemberOf(old.Topic) && !p.IsAwaitingAnswer(old.Topic) {
			p.storeBinding(old)
			p.parts[i] = pt
			return true
		}
	}
	return false
}

// hasID reports whether anything follows the colon of a topic.
func hasID(topic string) bool { return strings.IndexByte(topic, ':') != len(topic)-1 }

// findPart returns the player part for a topic, or nil. It skips a placeholder, which only preserves stored state for a game that has no
// player part. Calls to that topic must still reach the room.
func (p *Entity) findPart(topic string) *entity.Part {
	for _, pt := range p.parts {
		if pt.Topic == topic && pt.Game().Player != nil {
			return pt
		}
	}
	return nil
}

func (p *Entity) addOpenCall(c *clientCall, o openCall) {
	if c.Ref == 0 {
		return
	}

	o.ref = c.Ref
	o.stateTopic = c.stateTopic()
	p.session.openCalls = append(p.session.openCalls, o)
	if o.isReplicated() {
		p.dirty |= dirtyOpenCalls
	}
}

// replyAtOnce replies to a call that was never open. The rejection of a cast is only reported.
func (p *Entity) replyAtOnce(c *clientCall, a *part.Reply) {
	switch {
	case c.Ref == 0 && a.Code != protocol.CodeOK:
		p.ReportCastAnswer(string(c.Topic), p.local.eventNames.intern(c.Event), a)
	case c.Ref == 0 || isCastRef(c.Ref) || p.session == nil:
	case a.Code == protocol.CodeOK && !membership.IsStateRef(c.Ref) && p.tryFastReadReply(c.Ref, a.Payload):
	default:
		p.sendAndCacheReply(&openCall{ref: c.Ref, fingerprint: fingerprintOf(&c.Call), stateTopic: c.stateTopic()}, a, false)
	}
}

// completeOpenCall replies to a call that has waited for a room, or for the game's deferred reply.
func (p *Entity) completeOpenCall(ref uint64, a *part.Reply, isNotedByRoom bool) {
	if p.session == nil {
		return
	}

	switch o, wasOpen := p.session.removeOpenCall(ref); {
	case !wasOpen:
	case isCastRef(ref):
		if o.forwarded != nil {
			p.ReportCastAnswer(o.forwarded.Topic, o.forwarded.Event, a)
		}
	case o.isReplicated():
		p.dirty |= dirtyOpenCalls
		p.sendAndCacheReply(&o, a, true)
	default:
		p.sendAndCacheReply(&o, a, isNotedByRoom)
	}
}

// sendAndCacheReply replies to the client. If the call may have changed something, in this message or before it, it also caches the reply,
// because the client may miss the reply and retry. It caches a final rejection too. Otherwise a second attempt could succeed while "not
// enough money" is still on its way to the client.
func (p *Entity) sendAndCacheReply(o *openCall, a *part.Reply, hasChangedBefore bool) {
	s := p.session
	ref := o.ref
	if o.stateTopic != "" {
		p.sendTopicState(o.stateTopic, a)
		return
	}

	from := len(p.local.out.frames)
	code := a.Code
	if code == protocol.CodeOK {
		payload := a.Payload
		if len(payload) == 0 {
			payload = part.EmptyMap
		}
		if !s.isText {
			payload = entity.ToMsgpack(payload)
		}
		p.local.out.frames = wire.AppendReply(p.local.out.frames, ref, payload)
	} else {
		p.local.out.frames = wire.AppendReplyError(p.local.out.frames, ref, code, a.Text, envelope.RetryMS(*a))
		p.deps.Metrics.countFailure(code)
	}

	if len(p.local.out.frames)-from-wire.LengthSize > protocol.MaxFrameOut {
		p.local.out.frames = wire.AppendReplyError(p.local.out.frames[:from], ref, protocol.CodeInvalid,
			"the reply is longer than a frame", -1)
		code = protocol.CodeInvalid // not CodeInternal, which says that nothing was changed
	}

	if code.Class() == protocol.ClassRetry || a.IsUncached && code != protocol.CodeOK {
		s.replies.allowRetry(ref)
		return
	}

	changed := hasChangedBefore || p.dirty&dirtyState != 0
	if !changed && code == protocol.CodeOK {
		// A read is safe to execute again, and the client may reuse the ref.
		s.replies.removeRetryRef(ref)
		return
	}

	// A room's reply is replicated too. The room drops it from its cache once the player's copies have it.
	frame := p.local.out.frames[from:]
	if isJoin := o.forwarded != nil && o.forwarded.Event == joinEvent; isJoin && code == protocol.CodeOK {
		if status, _ := s.replies.lookup(ref); status == refCached { // a retried join ran again, and its first reply stays cached
			return
		}
		frame = shortenJoinReply(frame, ref, a.Payload)
	} else if code != protocol.CodeOK && len(frame) > maxCachedRefusalBytes { // it may quote whatever the client has sent
		frame = wire.AppendReplyError(nil, ref, code, "same error as in the first reply, whose text was too long to cache", -1)
	}

	p.putReplyAndWatermarkSections(s.replies.add(ref, o.fingerprint, frame))
}

// tryFastReadReply is the hot path of replyAtOnce: it replies to a call that changed nothing, in a session with nothing open. It
// returns false for all other cases.
func (p *Entity) tryFastReadReply(ref uint64, payload part.Payload) bool {
	if len(p.session.openCalls)+len(p.session.replies.retryRefs) > 0 || p.dirty&dirtyState != 0 || len(payload) == 0 ||
		len(payload) > protocol.MaxFrameOut/2 {
		return false
	}
	if _, isJSON := wire.TaggedJSON(payload); isJSON {
		return false
	}
	p.local.out.frames = wire.AppendReply(p.local.out.frames, ref, payload)
	return true
}

// eventNames interns the names of events, so that a call does not allocate for its name.
type eventNames struct {
	all  map[string]string
	last string
}

func (n *eventNames) intern(event []byte) string {
	if string(event) == n.last {
		return n.last
	}
	if s, ok := n.all[string(event)]; ok {
		n.last = s
		return s
	}

	s := string(event)
	if len(n.all) < 1024 && len(s) <= 64 {
		n.all[s] = s
	}
	return s
}
