package player

import (
	"slices"
	"time"

	"gamed/internal/base/knob"
	"gamed/internal/base/limit"
	"gamed/internal/base/sched"
	"gamed/internal/base/timing"
	"gamed/internal/entity"
	"gamed/internal/entity/audit"
	"gamed/internal/entity/membership"
	"gamed/internal/entity/outcome"
	"gamed/internal/entity/stream"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/player/roomchecks"
	"gamed/internal/replica"
	"gamed/internal/shard"
	"gamed/internal/shard/resend"
	"gamed/internal/wire"
	"gamed/protocol"
)

// session is a player's conversation with the cluster. It outlives sockets: without a socket it expires after SessionTTL.
//
// Its socket is in one of these states:
//
//	none       conn is 0, and expiresAt is set. resume, goaway and offsetQuery are not
//	resuming   resume is set. The socket gets nothing before WELCOME
//	in doubt   offsetQuery is set: the player has moved, or a push was lost. New pushes wait until the gateway reports its offset
//	dismissed  goaway and offsetQuery are set. Each report of the gateway gets the GOAWAY again
//	open       none of these is set. Only then canTakePushes is true
//
// Invariants:
//   - spectating is a subset of topics, and no topic is in rejoining too.
//   - The own stream gets no push, and no socket gets WELCOME, while historyTerm differs from the partition's. See jumpAfterStart.
//   - A ref that has run is in replies, or in openCalls, or at most replies.highestEvicted. So it never runs again.
type session struct {
	id              string // in hex: 8 random bytes, then the login's time with a checksum
	node            envelope.NodeID
	conn            uint64 // the number of the connection on node; 0: the client has no socket
	lostConn        uint64 // what conn was until a table declared node dead; 0 while there is a socket
	isText          bool   // the client speaks JSON or words
	isGatewayInPlay bool   // the gateway of conn was told that the player is in active play
	role            string
	identity        part.Identity // of the newest login
	startOffset     uint64        // the position of the player's own stream when the session began
	// the highest ref that the client used in an earlier, lost session. Calls up to that number are rejected, because they may have been
	// executed
	highestLostRef uint64
	// how many connections the client has tried, by its own count; 0: it does not count, or did not name this session
	attempt          uint64
	helloAt          time.Time // when the HELLO of conn came, as far as this node knows
	openedAtMS       int64     // when the last socket was opened, in Unix milliseconds of the cluster's clock; 0: unknown
	expiresAt        time.Time
	disconnectedAtMS int64 // when the last socket ended, in Unix milliseconds of the cluster's clock; 0: unknown
	isDisplaced      bool  // an outage has taken its socket, and no resume has succeeded since
	replies          replyCache
	openCalls        []openCall
	history          commandHistory
	unsolicited      *unsolicitedPushes
	topics           []string
	spectating       []string // the topics in which the player is a spectator
	rejoining        []string // topics whose rooms have lost this member. Each WELCOME names them, and joins them in the client's name
	matches          []string // the room of the latest "matched" push in each game; an expired token may still join it
	closedRooms      closedRooms
	views            []ownView
	internalRefs     uint64 // counts the calls that the entity makes in its client's name, see stateRefBase and castRefBase
	inherited        inheritedRefs
	callBucket       limit.Bucket   // counts all calls against shard.HandRate
	urgentBucket     limit.Bucket   // counts the urgent calls against shard.HandRate
	historyTerm      uint64         // the partition's HistoryTerm when the session began, or when the own stream last jumped
	resume           *pendingResume // set while rooms still have to say what the client missed
	offsetQuery      resend.Timer   // when to ask the gateway again for the socket's offset in the own stream; unset once it is known
	sample           audit.Sample   // of conn and topics; reset when either changes

	goaway    *wire.Goaway // sent to the socket, which has not closed yet
	lastPlays *lastPlays   // nil until the token of conn expires
}

// pendingResume collects the replies of the joined rooms while a session resumes. WELCOME is sent when all rooms have replied.
type pendingResume struct {
	ownOffset    uint64   // the client has the own stream up to this offset
	pendingRooms int      // rooms that have not replied
	queuedRooms  []string // the topics of those among them that wait for a slot, see maxOpenResumes
	seen         []wire.Seen
	missed       []wire.Missed
}

func (s *session) openCallIndex(ref uint64) int {
	return slices.IndexFunc(s.openCalls, func(o openCall) bool { return o.ref == ref })
}

// removeOpenCall removes a call from the open ones.
func (s *session) removeOpenCall(ref uint64) (o openCall, ok bool) {
	i := s.openCallIndex(ref)
	if i < 0 {
		return o, false
	}
	o = s.openCalls[i]
	s.openCalls = slices.Delete(s.openCalls, i, i+1)
	if len(s.openCalls) == 0 {
		s.openCalls = nil // most sessions have no open call for most of their time
	}
	return o, true
}

func (s *session) isMemberOf(topic string) bool { return s != nil && slices.Contains(s.topics, topic) }

func (s *session) isSpectatorOf(topic string) bool {
	return s != nil && slices.Contains(s.spectating, topic)
}

// handleHello begins a session, or resumes the one that the client names.
func (p *Entity) handleHello(w *shard.Worker, e *envelope.Envelope) {
	h, _ := wire.ParseHello(e.Payload) // the gateway encoded it. If it is corrupt, the client simply named nothing
	if rejection, ok := p.admitLogin(w, e); !ok {
		p.sendToConn(p.gatewayOf(e), e.Conn, envelope.FlagClose, wire.AppendGoaway(nil, rejection))
		return
	}
	if p.rejectIfSupersededLogin(w.Now(), e) || p.rejectIfOutdatedHello(e, &h) || p.deferHelloIfUnconfirmed(w, e, &h) {
		return
	}
	s := p.session

	// the gateway sent the same HELLO again, because the player has a new owner or the reply is late
	isRepeat := s != nil && s.conn != 0 && p.isFromSessionConn(e)
	if isRepeat && s.resume != nil { // asking again would discard the rooms' replies, and under load no resume would ever finish
		return
	}
	if !isRepeat {
		defer p.closeEarlierHellosAndRunCalls(w, e)
	}

	isResume := s != nil && (e.Session == s.id || e.Session == wire.LastSession) && s.isWithinScope(e)
	if s != nil && s.conn != 0 && !isRepeat {
		p.sendToClient(envelope.FlagClose, wire.AppendGoaway(nil, replacedGoaway))
		s.conn = 0
	}

	isNewLogin := !isResume && !isRepeat && !p.isFromLostSocket(e)
	if isNewLogin {
		id := p.nextSessionID(w, e)
		if s != nil {
			p.endSession(w, part.DownEnded)
		}
		s = &session{id: id, startOffset: p.ownStream.Offset(), historyTerm: p.HistoryTerm()}
		if e.Session != wire.LastSession { // the client asks for the last session when it was restarted. Then it retries no old calls
			s.highestLostRef = h.Ref
			s.replies.raiseHighestRef(h.Ref)
		}
		p.session = s
		p.deps.Metrics.sessions.Add(1)
		p.takeChargeBack()
	}

	wasText := s.isText
	s.node = p.gatewayOf(e)
	s.conn = e.Conn
	s.lostConn = 0
	s.isText = e.Flags.Has(envelope.FlagText)
	s.role = e.Role
	s.identity = e.Identity()
	p.updateEndAtLogin(w, e.Alias())
	p.markLoggedIn()
	s.expiresAt = time.Time{}
	s.disconnectedAtMS = 0

	if !isRepeat {
		// Drop the pending requests for topic states: a state requested for the old socket would be too old for the new one.
		s.openCalls = slices.DeleteFunc(s.openCalls, func(o openCall) bool { return o.stateTopic != "" })
		s.helloAt = w.Now()
		s.lastPlays = nil
		s.openedAtMS = p.socketOpenedAtMS(w.Now(), e)
		s.attempt = 0
		if e.Session == s.id {
			s.attempt = h.Attempt
		}
	}

	p.dirty |= dirtySession
	if wasText && !s.isText {
		s.replies.convertJSONToMsgpack()
	}

	s.offsetQuery.Stop()
	s.sample = audit.Sample{}
	s.goaway = nil
	p.endResume(s)
	s.resume = &pendingResume{seen: h.Seen, ownOffset: s.startOffset}
	p.jumpAfterStart()
	if !isResume {
		p.repeatUnseenEndings(e.Session, h.Seen)
		p.sendWelcome(w, false)
		if isNewLogin {
			p.notifyPartsOfSession(w, true)
			p.roomChecks.RequestPass(roomchecks.LoginPass)
		} else if !isRepeat && len(s.topics) > 0 { // the rooms that it had joined before WELCOME have dropped the lost socket
			p.forceClientResume(w.Now(), s.topics[0])
		}
		return
	}

	if from, named := seenOffset(h.Seen, ""); named {
		s.resume.ownOffset = from
	}
	for _, topic := range s.rejoining {
		s.resume.missed = append(s.resume.missed, wire.Missed{Topic: topic, Missed: true})
	}
	first := maxOpenResumes.Clamp(len(s.topics))
	s.resume.pendingRooms = len(s.topics)
	s.resume.queuedRooms = slices.Clone(s.topics[first:])
	for _, topic := range s.topics[:first] {
		p.sendResumeToRoom(w, topic)
	}
	if s.resume.pendingRooms == 0 {
		p.sendWelcome(w, true)
	}
}

// maxOpenResumes is how many rooms a session asks at a time to resume their pushes. These requests are exempt from the byte limit of a
// mailbox, so one HELLO must cause only a few.
var maxOpenResumes = knob.New("player: open resumes", 4, 1)

// maxReplayBytes bounds what the rooms of a session may replay, because the connection keeps it in memory until WELCOME. It is enough for
// the whole histories of ten rooms. If the session has more rooms, each gets an equal share.
const maxReplayBytes = 10 * stream.MaxBytes

// sendResumeToRoom asks a room to continue its stream at the session's current connection.
func (p *Entity) sendResumeToRoom(w *shard.Worker, topic string) {
	s := p.session
	m := membership.Resume{Session: s.id, Node: s.node, Conn: s.conn}
	isCutOff := p.deps.Replica.Router.Table().IsCutOff // the room here may have given the client's offset to another push
	_, hasOwnGap := p.ownStream.Since(s.resume.ownOffset)
	mayHaveLostCalls := hasOwnGap && p.findPart(topic) != nil // the player part may be behind what the client has seen of it
	if offset, named := seenOffset(s.resume.seen, topic); named && !isCutOff && !mayHaveLostCalls {
		m.Seen = &offset
	}
	if n := len(s.topics); n*stream.MaxBytes > maxReplayBytes {
		m.MaxReplay = maxReplayBytes / n
	}

	// Once sent, the request does not expire. If a busy room dropped it, the client would only log in again and queue another one.
	p.Send(w, &entity.Request{Envelope: membership.NewCall(p.Key, topic, &m), GiveUpAt: w.Now().Add(timing.HelloWithoutOwner)})
}

// handleResumeAnswer handles a room's reply to a resume.
func (p *Entity) handleResumeAnswer(w *shard.Worker, topic string, a part.Reply, hasMissed bool) {
	r := p.session.resume
	switch a.Code {
	case protocol.CodeOK:
		r.missed = append(r.missed, wire.Missed{Topic: topic, Missed: hasMissed})
	case protocol.CodeNotFound:
		if !p.session.isMemberOf(topic) { // the game has removed the player. Otherwise the room has lost its member, who joins again
			break
		}
		p.removeMembership(w.Now(), topic)
		p.notifyPartOfLeave(w, topic)
		p.session.rejoining = append(p.session.rejoining, topic)
		r.missed = append(r.missed, wire.Missed{Topic: topic, Missed: true})
	default:
		p.sendToClient(envelope.FlagClose, wire.AppendGoaway(nil,
			wire.Goaway{Code: protocol.CodeUnavailable, Reason: "topic " + topic + " cannot be reached", RetryMS: 1000}))
		p.markDisconnected(w)
		return
	}

	r.pendingRooms--
	switch {
	case r.pendingRooms == 0:
		p.sendWelcome(w, true)
	case len(r.queuedRooms) > 0:
		next := r.queuedRooms[0]
		r.queuedRooms = r.queuedRooms[1:]
		p.sendResumeToRoom(w, next)
	}
}

// sessionTTL returns how long s outlives its socket.
func (p *Entity) sessionTTL(s *session) time.Duration {
	if s.isDisplaced {
		return p.deps.SessionTTL + timing.DisplacedGrace
	}
	return p.deps.SessionTTL
}

// markDisconnected records that the session has no socket any more. It tells the rooms that want to know.
func (p *Entity) markDisconnected(w *shard.Worker) {
	s := p.session
	for _, topic := range s.topics {
		p.tellRoomOfDroppedSocket(w, topic, s.node, s.conn)
	}

	s.conn = 0
	p.endResume(s)
	s.offsetQuery.Stop()
	s.goaway = nil
	s.expiresAt = w.Now().Add(p.sessionTTL(s))
	s.disconnectedAtMS = p.deps.Clock.Of(w.Now()).UnixMilli()
	p.dirty |= dirtySession
}

func (p *Entity) tellRoomOfDroppedSocket(w *shard.Worker, topic string, node envelope.NodeID, conn uint64) {
	if p.roomWantsConnEvents(topic) && p.HasRoomForRequest() {
		dropped := &membership.Dropped{Player: p.Key, Session: p.session.id, Node: node, Conn: conn}
		p.Send(w, &entity.Request{Envelope: membership.NewCall(p.Key, topic, dropped)})
	}
}

// roomWantsConnEvents reports whether the room of a topic wants to know when members' clients disconnect or reconnect.
func (p *Entity) roomWantsConnEvents(topic string) bool {
	name, id, _ := protocol.SplitTopic(topic)
	g := p.deps.Games[name]
	return g != nil && g.RoomCapabilities(id).WatchesConnections
}

// sendWelcome sends WELCOME to the session's connection, and then the pushes of the player's own stream that the client missed. If the
// client missed more of a topic than the room's history has, it also gets the topic's state.
func (p *Entity) sendWelcome(w *shard.Worker, isResumed bool) {
	s := p.session
	s.isDisplaced = false
	missedByTopic := s.resume.missed

	p.DependOn(entity.OwnStream)
	frames, missed := p.ownPushesForResume(s.resume.ownOffset)
	from := p.ownStream.Offset() - uint64(len(frames))

	p.repeatUnsavedPushes()
	for _, view := range s.views {
		if !slices.ContainsFunc(missedByTopic, func(m wire.Missed) bool { return m.Topic == view.topic }) {
			missedByTopic = append(missedByTopic, wire.Missed{Topic: view.topic})
		}
	}
	if isResumed {
		missedByTopic = append([]wire.Missed{{Topic: "", Missed: missed}}, missedByTopic...)
	}

	f := wire.AppendWelcome(nil, wire.Welcome{Player: p.Name(), Session: s.id, Node: s.node.Name, Resumed: isResumed,
		Missed: missedByTopic, Degraded: p.deps.Degraded(), HeartbeatMS: p.deps.HeartbeatMS, Limits: p.deps.Limits,
		Ref: s.replies.highestRef, SessionMS: p.deps.SessionTTL.Milliseconds(), Ended: endedTopicsIn(frames)})
	lastPushes := s.closedRooms.replay(&p.local.Change, endedTopicsIn(frames), s.resume.seen)
	s.resume = nil
	s.isGatewayInPlay = false
	e := envelope.NewOut(s.conn, envelope.FlagWelcome, f)
	e.Key = p.Key
	e.Offset = from

	if len(s.topics) > 1 {
		e.Flags |= envelope.FlagInterleave
	}

	p.Outbox.ToNode(s.node, &e)
	p.local.out.frames = append(p.local.out.frames, lastPushes...)
	p.bufferOwnPushesForClient(frames)
	for _, m := range missedByTopic {
		if m.Missed && m.Topic != "" {
			p.requestTopicState(w, m.Topic)
		}
	}
}

// handleSocketClosed handles the end of the client's socket, or the client's BYE.
func (p *Entity) handleSocketClosed(w *shard.Worker, e *envelope.Envelope) {
	bye := e.Flags.Has(envelope.FlagBye)
	if !bye && e.Flags.Has(envelope.FlagConfirm) {
		p.sendToConn(p.gatewayOf(e), e.Conn, envelope.FlagClose|envelope.FlagConfirm, nil)
	}
	if i := p.pendingHelloIndex(e); i >= 0 {
		if !bye {
			p.pendingHellos = slices.Delete(p.pendingHellos, i, i+1)
			return
		}
		a := &p.pendingHellos[i] // a client that says BYE is surely there, so no check is needed: the session that ends is its own
		a.hello.Ref = a.firstCheck
		a.hello.Flags = a.hello.Flags | envelope.FlagConfirm
		p.handleHello(w, a.hello)
		p.flushToClient() // the replies to the calls before BYE
	}

	if bye { // closes the connection after the replies that are in flight
		p.Outbox.Barrier = replica.AfterDurable
		p.sendToConn(p.gatewayOf(e), e.Conn, envelope.FlagClose|envelope.FlagConfirm, nil)
	}

	s := p.session
	if s == nil || !p.isFromSessionConn(e) {
		return
	}
	for _, a := range p.pendingHellos { // the old connection is gone, so these can take over as soon as their gateways confirm them
		p.checkSocket(w, a.node, a.conn, 0)
	}
	if !bye {
		s.isDisplaced = s.isDisplaced || e.Flags.Has(envelope.FlagDisplaced)
		p.markDisconnected(w)
		return
	}

	s.conn = 0
	p.endSession(w, part.DownEnded)
}

// endSession ends the session and leaves its topics. The player's watchers get the reason.
func (p *Entity) endSession(w *shard.Worker, reason part.DownReason) {
	s := p.session
	p.ReportEnd(reason)
	topics := s.topics
	s.topics = nil
	s.spectating = nil

	p.endResume(s)
	p.CancelRequests(func(q *entity.Request) bool { return s.openCallOf(q) != nil && !q.MayHaveArrived() })
	rooms := slices.Clone(topics)
	for _, q := range p.Requests() { // an open call may be a join that the room has executed already
		if s.openCallOf(q) != nil {
			rooms = append(rooms, q.Topic)
		}
	}

	for _, topic := range topics {
		p.local.Subscribers.Remove(follower{p}, topic)
		p.addRecentTopic(w.Now(), topic)
	}
	for _, topic := range topics {
		p.notifyPartOfLeave(w, topic)
	}

	p.rememberAddress()
	p.rememberEndings(s)
	p.session = nil
	for _, topic := range rooms {
		p.sendLeaveToRoom(w, topic, s.id)
	}

	p.dirty |= dirtySession
	if len(s.views) > 0 {
		p.dirty |= dirtyViews
	}
	p.deleteReplySections(s)
	s.closedRooms.deleteIf(&p.local.Change, func(closedRoom) bool { return true })
	p.deps.Metrics.sessions.Add(-1)
	p.notifyPartsOfSession(w, false)
}

// notifyPartsOfSession tells the games that have a session handler (part.Capabilities.WatchesSession) that the player's session has begun
// or ended.
func (p *Entity) notifyPartsOfSession(w *shard.Worker, isOnline bool) {
	if p.local.sessionTopics == nil {
		p.local.sessionTopics = findSessionTopics(p.deps.Games)
	}
	for _, topic := range p.local.sessionTopics {
		pt := p.PartOf(topic)
		p.Invoke(w, pt, part.Handler{Kind: part.OnSession}, func(c *part.Context) { pt.Player.OnSession(c, isOnline) })
	}
}

// findSessionTopics returns the sorted topics, such as "friends:", whose player part must be told when a session begins or ends.
func findSessionTopics(games map[string]*part.Game) []string {
	topics := []string{}
	for name, g := range sched.Range(games) {
		if g.TopicExists("") && g.PlayerCapabilities("").WatchesSession {
			topics = append(topics, name+":")
		}
	}

	slices.Sort(topics)
	return topics
}

// Status is what an operator sees of a player.
type Status struct {
	Gateway  string
	Session  string // the first 6 characters of its id
	Refs     []uint64
	Commands []string // the latest commands, oldest first, such as "#7 bank: deposit"
	Topics   []string
	Live     bool // the player has a session
}

// Status describes the player for an operator.
func (p *Entity) Status() Status {
	s := p.session
	if s == nil {
		return Status{}
	}
	st := Status{Live: true, Session: s.id[:6], Refs: s.replies.newestRefs(8), Commands: s.history.formatLines(),
		Topics: append([]string{}, s.topics...)}
	if s.conn != 0 {
		st.Gateway = s.node.Name
	}
	return st
}

// Kick ends the session and closes its socket. It returns false when the player has no session.
func (p *Entity) Kick(w *shard.Worker, reason string) bool {
	if p.session == nil {
		return false
	}

	p.beginMessage()
	p.closeSession(w, wire.Goaway{Code: protocol.CodeKicked, Reason: reason, RetryMS: -1})
	p.finishMessage(w)
	return true
}

// closeSession ends the session, if there is one, and closes its socket.
func (p *Entity) closeSession(w *shard.Worker, goaway wire.Goaway) {
	p.pendingHellos = nil // the gateways resend these HELLOs, so the logins are checked again
	if p.session == nil {
		return
	}
	if p.session.conn != 0 {
		p.sendToClient(envelope.FlagClose, wire.AppendGoaway(nil, goaway))
	}

	p.session.conn = 0
	p.endSession(w, part.DownClosed)
}

// handleSessionTimeouts times out the deferred calls that got no reply, and expires a session whose client has been disconnected for
// SessionTTL.
func (p *Entity) handleSessionTimeouts(w *shard.Worker) {
	s := p.session
	now := w.Now()
	if s == nil {
		return
	}

	for i := 0; i < len(s.openCalls); {
		if o := &s.openCalls[i]; o.forwarded == nil && !o.deferral.Extend(now, p.IsAwaitingResults()) {
			p.completeOpenCall(o.ref, &outcome.Unanswered, false)
			continue // that has removed the call from s.openCalls
		}
		i++
	}

	if s.conn == 0 && !s.expiresAt.IsZero() && !s.expiresAt.After(w.BatchTime()) {
		if p.mayBeAcrossNetworkSplit(s.node) {
			s.expiresAt = now.Add(p.deps.SessionTTL)
			return
		}
		p.endSession(w, part.DownEnded)
	}
}

// mayBeAcrossNetworkSplit reports whether a gateway cannot be reached but may still be serving on the other side of a network partition.
// The client's socket may still be open there, so the session must not expire until the gateway is back, or known to be dead.
func (p *Entity) mayBeAcrossNetworkSplit(gateway envelope.NodeID) bool {
	return p.deps.PlaysCutOff && slices.Contains(p.deps.Replica.Router.Table().Missing, shard.Missing{ID: gateway})
}

func (p *Entity) nextSessionDeadline() (at time.Time, ok bool) {
	s := p.session
	if s == nil {
		return at, false
	}
	if s.conn == 0 {
		at = s.expiresAt
		ok = true
	}

	for i := range s.openCalls {
		if o := &s.openCalls[i]; o.forwarded == nil && (!ok || o.deferral.Until.Before(at)) {
			at = o.deferral.Until
			ok = true
		}
	}
	return at, ok
}

func seenOffset(seen []wire.Seen, topic string) (uint64, bool) {
	for _, s := range seen {
		if s.Topic == topic {
			return s.Offset, true
		}
	}
	return 0, false
}
