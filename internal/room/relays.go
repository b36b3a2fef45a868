package room

import (
	"encoding/binary"
	"slices"
	"time"

	"gamed/internal/base/timing"
	"gamed/internal/entity/membership"
	"gamed/internal/entity/stream"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/internal/shard/resend"
	"gamed/internal/wire"
	"gamed/protocol"
)

// positionDelay is the time between a push and the message that tells the relays the stream's position. If the last push was lost, no later
// push shows the gap; this message does.
const positionDelay = time.Second

// sendToRelays sends to every node that has members' sockets.
func (r *Entity) sendToRelays(e *envelope.Envelope) {
	for n := range r.socketsByGateway.Keys() {
		r.Outbox.ToNode(n, e)
	}
}

// attachSocketToStream tells the relay on the member's gateway to send replayFrames to the member's socket, and then all the room's pushes
// from now on. hold is 0, or envelope.FlagHold to make the relay hold the pushes back until the topic is opened on that socket.
func (r *Entity) attachSocketToStream(player string, replayFrames [][]byte, hold envelope.Flags) {
	m := r.members.byName[player]
	if m == nil || m.conn == 0 {
		return
	}

	if replayFrames == nil {
		m.joinOffset = r.stream.Offset()
		m.attachOffset = r.stream.Offset()
		m.hasMissed = m.wasReadmitted()
	}

	if m.hasMissed {
		hold = envelope.FlagHold | envelope.FlagMissed
	}
	if !m.isAttached {
		r.markAttached(m)
	}

	r.scheduleFullView(m)
	if r.joinBatch.isExecuting() && replayFrames == nil && hold == envelope.FlagHold {
		r.joinBatch.queueAttach(m)
		return
	}

	var b []byte
	for _, f := range replayFrames {
		b = append(b, f...)
	}
	r.Outbox.ToNode(m.node, new(r.relayMessageBuilderAfterFlush().Attach(m.name, m.conn, r.stream.Offset(), b, hold)))
}

// markAttached records that a member's socket gets the stream.
func (r *Entity) markAttached(m *member) {
	m.isAttached = true
	r.socketsByGateway.Put(m.node, r.socketsByGateway.Get(m.node)+1)
	if g := r.members.groups.Get(m.group); g != nil {
		g.audiences = nil
	}
}

// HandleUnsent handles an envelope that could not be sent. An Attach or Detach is retried soon. A relay that did not get a push is soon
// told the stream's position, and asks for the push.
func (r *Entity) HandleUnsent(w *shard.Worker, e *envelope.Envelope) {
	r.deps.Metrics.Lost.Inc()
	wasEmpty := r.relayRetries.isEmpty()
	switch e.Kind {
	case envelope.Push, envelope.Position, envelope.Skip:
		if e.Offset != 0 {
			r.positionTimer.SetIfEarlier(w.Now().Add(timing.UrgentResend))
		}
	case envelope.RollCall:
		envelope.Open(e, func(page *stream.RollCall) { r.rollCall.handleUnsent(e.Node, page) })
	case envelope.Attach:
		replayed := uint64(0)
		for b := e.Payload; len(b) >= wire.LengthSize; replayed++ {
			b = b[min(len(b), wire.LengthSize+int(binary.BigEndian.Uint32(b))):]
		}
		r.ensureRelayRetries().add(relayRetry{name: e.Member(), conn: e.Conn, fromOffset: e.Offset - min(e.Offset, replayed)})
	case envelope.Detach:
		r.ensureRelayRetries().addOnce(relayRetry{name: e.Member(), conn: e.Conn, detachNode: e.Node})
	case envelope.Standing:
		r.ensureRelayRetries().addOnce(relayRetry{isStanding: true})
	default:
	}

	if wasEmpty && !r.relayRetries.isEmpty() {
		if r.relayRetries.timer.Deadline().Before(w.Now()) { // the last retries have got through
			r.relayRetries.timer.ResetBackoff()
		}
		r.relayRetries.timer.Rejected(w.Now())
	}
	r.scheduleWakeUps(w)
}

// relayRetry is a message to a relay that could not be sent, and has to be retried. It either attaches a member's socket to the stream at
// an offset, or detaches it.
type relayRetry struct {
	name         string
	conn         uint64
	fromOffset   uint64
	detachNode   envelope.NodeID // the gateway of a socket to detach; zero: attach the socket
	rollCallNode envelope.NodeID // not zero: retry the roll call of this gateway, whose queue was full
	isStanding   bool            // resend the standing to all nodes
}

// relayRetries holds the retries that wait for their timer. A nil value is empty.
type relayRetries struct {
	queue []relayRetry
	timer resend.Timer
}

func (rr *relayRetries) isEmpty() bool { return rr == nil || len(rr.queue) == 0 }

func (rr *relayRetries) add(retry relayRetry) { rr.queue = append(rr.queue, retry) }

func (rr *relayRetries) addOnce(retry relayRetry) {
	if !slices.Contains(rr.queue, retry) {
		rr.add(retry)
	}
}

func (r *Entity) ensureRelayRetries() *relayRetries {
	if r.relayRetries == nil {
		r.relayRetries = &relayRetries{}
	}
	return r.relayRetries
}

func (r *Entity) resendFailedRelayMessages(w *shard.Worker) {
	r.settlePendingInputs(w)
	list := r.relayRetries.queue
	r.relayRetries.queue = nil
	for _, retry := range list {
		if retry.isStanding {
			r.standing.resend(w)
			continue
		}
		if !retry.rollCallNode.IsZero() {
			r.rollCall.send(func(n envelope.NodeID) bool { return n == retry.rollCallNode })
			continue
		}

		m := r.members.byName[retry.name]
		hasSameConn := m != nil && m.conn == retry.conn
		if !retry.detachNode.IsZero() && !hasSameConn && r.deps.Replica.Router.Table().Has(retry.detachNode) {
			r.sendDetach(retry.detachNode, retry.name, retry.conn)
		}
		if !retry.detachNode.IsZero() || !hasSameConn {
			continue
		}

		frames, missed := r.stream.Since(retry.fromOffset)
		if missed { // the history does not reach so far: the client has to resume, and learns that it missed something
			goaway := wire.Goaway{Code: protocol.CodeUnavailable, Reason: "pushes of " + r.topic + " were lost in transit"}
			r.Outbox.ToNode(m.node, new(envelope.NewOut(m.conn, envelope.FlagClose, wire.AppendGoaway(nil, goaway))))
			continue
		}
		r.attachSocketToStream(retry.name, append([][]byte{}, r.rewritePushesForReplay(w, frames, retry.fromOffset)...), 0)
		if m.gotTargetedPush { // the relay confirms a push even if it does not know the receiver
			r.receipts.queueRepair(m)
		}
	}
}

func (r *Entity) detachSocketFromStream(m *member) {
	if !m.isAttached {
		return
	}
	m.isAttached = false
	m.view = nil
	m.transfer = nil
	m.unconfirmed = unconfirmedPushes{} // a resume sends all that a repair would
	r.socketsByGateway.Put(m.node, r.socketsByGateway.Get(m.node)-1)
	if r.socketsByGateway.Get(m.node) == 0 {
		r.socketsByGateway.Delete(m.node)
		r.receipts.forget(m.node)
	}
	r.sendDetach(m.node, m.name, m.conn)
}

func (r *Entity) sendDetach(gateway envelope.NodeID, player string, conn uint64) {
	r.Outbox.ToNode(gateway, new(r.relayMessageBuilderAfterFlush().Detach(player, gateway, conn)))
}

var noMember = part.Failed(protocol.CodeNotFound, -1, "no member")

// handleResume continues a member's stream on another connection.
func (r *Entity) handleResume(w *shard.Worker, e *envelope.Envelope, request *membership.Resume) {
	m := r.findMember(e.From, request.Session)
	if m == nil {
		r.removals.remind(e.From, request.Session)
		r.Outbox.Route(new(e.Reply(noMember)))
		return
	}
	reply := e.Reply(part.Reply{Set: true, Code: protocol.CodeOK})

	// the player may have another socket by now
	reply.Conn = request.Conn
	reply.Node = request.Node

	// A gateway resends HELLO until WELCOME comes, so this request may be a duplicate. The socket then stays attached to the stream, and the
	// reply stays the same. Otherwise the room's current state could reach the client before older pushes that are still in flight. If the
	// first Attach was lost, the next member list that the room sends to the relay (see rollCall) repairs that.
	isAttachedAlready := m.isAttached && m.conn == request.Conn && m.node == request.Node
	needsStateNow := request.Seen == nil && !m.hasMissed // the player has started from the store since its first request
	if isAttachedAlready && !needsStateNow {
		if m.hasMissed {
			reply.Flags = envelope.FlagMissed
		}
		r.Outbox.Route(&reply)
		return
	}

	r.settlePendingInputs(w)
	r.detachSocketFromStream(m)
	m.node = request.Node
	m.conn = request.Conn
	m.attachOffset = r.stream.Offset()
	m.presence = connected
	r.markPresent(w, m)

	replay := [][]byte{} // not nil, because attachSocketToStream takes nil for a join
	missed := request.Seen == nil || m.mayBeOfLostMembership(*request.Seen) || m.gotTargetedPush && r.mayPlayerPartAmendJoinAnswer()
	if !missed {
		from := max(*request.Seen, m.joinOffset)
		var frames [][]byte
		if frames, missed = r.stream.Since(from); request.MaxReplay > 0 && totalBytes(frames) > request.MaxReplay {
			frames = nil
			missed = true
		}
		if !missed {
			m.attachOffset = from
		}
		replay = append(replay, r.rewritePushesForReplay(w, frames, from)...)
	}

	m.hasMissed = missed
	if missed { // the player's entity requests the topic's state and sends it
		reply.Flags = envelope.FlagMissed
	}

	r.putMemberSection(m)
	r.attachSocketToStream(m.name, replay, 0)
	if m.gotTargetedPush && !missed {
		r.views.needState = append(r.views.needState, m)
	}
	r.Outbox.Route(&reply)
	r.announceConnection(w, m)
}

// mayPlayerPartAmendJoinAnswer reports whether the game's player part may change the reply to join. The push "state" has the same content
// as that reply, so the room then cannot send it by itself.
func (r *Entity) mayPlayerPartAmendJoinAnswer() bool { return r.game.PlayerCaps().AmendsView }

func totalBytes(frames [][]byte) (size int) {
	for _, f := range frames {
		size += len(f)
	}
	return size
}

// resendPushesToRelay sends a relay the pushes after an offset, as far as the history reaches. If the node has no members' sockets any
// more, its relay has missed their removal, and is told to drop all its members.
func (r *Entity) resendPushesToRelay(w *shard.Worker, node envelope.NodeID, afterOffset uint64) {
	if r.socketsByGateway.Get(node) == 0 {
		r.rollCall.sendEmpty(node)
		return
	}

	r.settlePendingInputs(w)
	frames, missed := r.stream.Since(afterOffset)
	from := r.stream.Offset() - uint64(len(frames))
	if missed {
		frames = nil
		from = r.stream.Offset()
	}

	frames = r.rewritePushesForReplay(w, frames, from)
	r.Outbox.ToNode(node, new(r.relayMessageBuilderAfterFlush().Skip(from)))
	for i, f := range frames {
		r.Outbox.ToNode(node, new(r.relayMessageBuilderAfterFlush().Push(from+uint64(i)+1, f)))
	}
}

// HandleLinkUp is called when the link to a node is restored. It resends the room's requests to that node, its standing, and the list of
// its members' sockets on that node.
func (r *Entity) HandleLinkUp(w *shard.Worker, nodeName string) {
	if r.HasRequestsTo(nodeName) {
		r.beginMessage()
		r.RepeatRequests(w)
		r.finishMessage(w)
	}

	if r.standing.number != 0 {
		r.beginMessage()
		r.standing.resend(w)
		r.finishMessage(w)
	}

	isLinkedNode := func(n envelope.NodeID) bool { return n.Name == nodeName }
	for n := range r.socketsByGateway.Keys() {
		if isLinkedNode(n) {
			r.beginMessage()
			defer r.finishMessage(w)
			r.rollCall.send(isLinkedNode)
			r.receipts.askSoon(w.Now(), n)
			return
		}
	}
}

func (r *Entity) relayMessageBuilder() stream.Source {
	t, partition := r.deps.Replica.Router.Table(), shard.PartitionOf(r.Key)
	return stream.Source{Topic: r.topic, Term: t.PartitionTerm[partition], HistoryTerm: t.Assignments[partition].HistoryTerm()}
}

// relayMessageBuilderAfterFlush returns the builder of the next message to a relay. It first sends the queued requests to attach sockets to
// the stream, because that message must not overtake them.
func (r *Entity) relayMessageBuilderAfterFlush() stream.Source {
	r.flushQueuedAttaches()
	return r.relayMessageBuilder()
}
