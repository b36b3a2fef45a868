package player

import (
	"bytes"
	"time"

	"gamed/internal/entity"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/internal/shard/resend"
	"gamed/internal/wire"
	"gamed/protocol"
)

// The player's own stream carries the pushes of the game's player parts. The gateway knows by the offsets which pushes its socket has. It
// drops duplicates and asks for missing ones.
//
// A new owner first asks the gateway which pushes the socket has. The old owner may have died with pushes in flight, and nothing else would
// show that they are missing.

// pushToOwnStream appends a push to the player's own stream.
func (p *Entity) pushToOwnStream(event string, payload part.Payload) {
	p.jumpAfterStart()
	p.MarkDependent(entity.OwnStream)
	payload = entity.ToMsgpack(payload)
	if event == matchedEvent {
		p.recordMatch(payload)
		p.dirty |= dirtySession
	}

	p.local.Scratch = wire.AppendPush(p.local.Scratch[:0], "", p.ownStream.Offset()+1, event, payload)
	frame := bytes.Clone(p.local.Scratch) // the history retains it, so it must have no spare capacity
	p.ownStream.Push(&p.local.Change, frame)
	if s := p.session; s != nil && s.canTakePushes() {
		p.bufferOwnPushesForClient([][]byte{frame})
	}
}

// canTakePushes reports whether the session has a socket that has received WELCOME, and whose position in the player's own stream is known.
func (s *session) canTakePushes() bool {
	return s.conn != 0 && s.resume == nil && !s.offsetQuery.IsSet()
}

// bufferOwnPushesForClient sends the newest pushes of the player's own stream to the connection.
func (p *Entity) bufferOwnPushesForClient(frames [][]byte) {
	for _, f := range frames {
		p.local.out.frames = append(p.local.out.frames, f...)
		p.local.out.hasOwnPushes = true
		p.flushIfLarge()
	}
}

// endedTopicsIn returns the topics whose membership these pushes end. WELCOME names them. Otherwise the client would assume that their
// joins were lost, and retry them before it has read the pushes.
func endedTopicsIn(frames [][]byte) (topics []string) {
	for _, frame := range frames {
		push, _ := wire.ParsePush(frame[wire.LengthSize:])
		if string(push.Event) != protocol.EventEnded {
			continue
		}
		if fields := part.Payload(push.Payload).Fields(); fields.Text("reason") != "" {
			topics = append(topics, fields.Text("topic"))
		}
	}
	return topics
}

// sessionEndings holds the "ended" pushes of a session that is over. Each tells the client of the end of a membership in a room. It is not
// persisted.
type sessionEndings struct {
	session string
	pushes  []wire.Push
}

func (p *Entity) rememberEndings(s *session) {
	p.lastEndings = nil
	var pushes []wire.Push
	for _, frame := range p.ownStream.Frames() {
		if push, _ := wire.ParsePush(frame[wire.LengthSize:]); string(push.Event) == protocol.EventEnded && push.Offset > s.startOffset {
			pushes = append(pushes, push)
		}
	}
	if len(pushes) > 0 {
		p.lastEndings = &sessionEndings{session: s.id, pushes: pushes}
	}
}

// repeatUnseenEndings pushes the "ended" events of an expired session again, for a client that has tried to resume that session. The client
// would otherwise rejoin all its rooms, including one that has removed it meanwhile.
func (p *Entity) repeatUnseenEndings(lostSession string, seen []wire.Seen) {
	endings := p.lastEndings
	p.lastEndings = nil
	if endings == nil || endings.session != lostSession {
		return
	}

	offset, _ := seenOffset(seen, "")
	for _, push := range endings.pushes {
		if push.Offset > offset {
			p.pushToOwnStream(protocol.EventEnded, push.Payload)
		}
	}
}

// askGatewayForPushOffset asks the gateway whether the socket is still open, and for its offset in the player's own stream. New pushes wait
// for the reply.
func (p *Entity) askGatewayForPushOffset(now time.Time) {
	s := p.session
	s.offsetQuery.Sent(now, resend.Normal, p.pathToGateway())
	p.Outbox.ToNode(s.node, new(envelope.NewAskSeen(p.Key, s.conn)))
}

func (p *Entity) pathToGateway() resend.Path {
	return p.Sender().ToNode(envelope.AskSeen, p.session.node)
}

// resendPushesAfterGatewayOffset handles the gateway's report of how far the socket has received the player's own stream, and sends the
// rest. If the history does not have the rest, the client has to resume, and learns from WELCOME that it missed something.
func (p *Entity) resendPushesAfterGatewayOffset(w *shard.Worker, e *envelope.Envelope) {
	s := p.session
	if s == nil || s.conn == 0 || !p.isFromSessionConn(e) {
		p.closeStraySocket(w.Now(), e)
		return
	}
	if s.openedAtMS == 0 { // 0.4.0 has written the session
		s.openedAtMS = p.socketOpenedAtMS(w.Now(), e)
		p.dirty |= dirtySession
	}

	switch {
	case s.resume != nil:
		return
	case s.goaway != nil:
		p.dismissSocket(w.Now(), s.goaway)
		return
	case e.Flags.Has(envelope.FlagAudit): // pushes may be in flight, so the offset proves nothing
		p.compareTopics(w.Now(), e.Ref)
		return
	}

	p.DependOn(entity.OwnStream)
	frames, missed := p.ownStream.Since(e.Offset)
	if missed || p.needsJump() {
		p.dismissSocket(w.Now(), &wire.Goaway{Code: protocol.CodeUnavailable, Reason: "pushes were lost in transit: resume the session"})
		return
	}

	s.offsetQuery.Stop()
	p.repeatUnsavedPushes()
	s.isGatewayInPlay = false // the in-play flag may have been lost too
	p.bufferOwnPushesForClient(frames)

	if e.Flags.Has(envelope.FlagConfirm) { // a gateway of 0.5.0 asks until it has this reply
		reply := envelope.NewOut(s.conn, envelope.FlagChecked, nil)
		reply.Ref = p.deps.Replica.Router.Table().Term
		p.Outbox.ToNode(s.node, &reply)
	}
}

// closeStraySocket handles the Seen of a socket that is not the session's. A client whose socket was replaced must not reconnect, because
// it would replace the one that the player is using. Any other may: a node that was cut off has welcomed it, or its gateway was believed to
// be gone and is back.
func (p *Entity) closeStraySocket(now time.Time, e *envelope.Envelope) {
	switch s := p.session; {
	case s == nil || s.conn == 0 && s.node == p.gatewayOf(e): // it may be the session's last socket
		p.sendSessionUnknown(e)
	case s.openedAtMS == 0 && s.offsetQuery.IsSet(): // the age of the session's socket is about to be known, and the audit asks again
	case p.socketOpenedAtMS(now, e) > s.openedAtMS:
		p.sendSessionUnknown(e)
	default:
		p.sendToConn(p.gatewayOf(e), e.Conn, envelope.FlagClose, wire.AppendGoaway(nil, replacedGoaway))
	}
}

var replacedGoaway = wire.Goaway{Code: protocol.CodeReplaced, Reason: "the player logged in on another connection", RetryMS: -1}

// HandleUnsentPushes handles pushes that could not be sent to the gateway of this connection. The gateway is asked what its socket has, and
// gets the rest then.
func (p *Entity) HandleUnsentPushes(w *shard.Worker, conn uint64) {
	if s := p.session; s != nil && s.conn == conn && s.resume == nil && !s.offsetQuery.IsSet() {
		s.offsetQuery.Rejected(w.Now())
		s.offsetQuery.Schedule(w)
	}
}

// IsConnectedVia reports whether the session's socket is on the node of this name.
func (p *Entity) IsConnectedVia(nodeName string) bool {
	return p.session != nil && p.session.conn != 0 && p.session.node.Name == nodeName
}

// HandleLinkUp is called when the link to the socket's gateway is restored. It asks whether the socket is still open, because the close
// notification may have been lost with the old link.
func (p *Entity) HandleLinkUp(w *shard.Worker) {
	if p.session == nil || p.session.conn == 0 || p.session.resume != nil { // the gateway repeats HELLO until it gets the reply
		return
	}
	p.beginMessage()
	p.session.offsetQuery.ResetBackoff()
	p.askGatewayForPushOffset(w.Now())
	p.finishMessage(w)
}
