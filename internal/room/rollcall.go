package room

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"gamed/internal/base/knob"
	"gamed/internal/base/retry"
	"gamed/internal/base/sched"
	"gamed/internal/entity/membership"
	"gamed/internal/entity/stream"
	"gamed/internal/envelope"
	"gamed/internal/shard"
	"gamed/internal/shard/resend"
)

// rollCall makes a room and its relays agree on who is a member. They can disagree in three cases:
//   - The old owner died. Its copy had a join of which the gateway had not heard yet.
//   - The link to a gateway's node broke with an Attach or Detach in flight.
//   - A gateway was out of the table for a while, so the room has dropped its sockets.
//
// So the room tells each node with members' sockets who they are. The relay asks for members that it is missing, and removes those that are
// not listed. For a member without a socket, the room queries the player's entity instead.
type rollCall struct {
	room       *Entity
	socketless resend.Timer      // the next query about members without a socket whose gateway is alive
	absent     retry.Timer       // the next query about members who are away, or whose gateway is gone
	liveNodes  []envelope.NodeID // when a table last restarted the queries
}

// rollCallPageSize is the number of members in one message.
var rollCallPageSize = knob.New("room: page of a roll call", 2000, 1)

// send tells each of the chosen nodes which of its sockets belong to members, in pages sorted by name.
func (rc *rollCall) send(includesNode func(envelope.NodeID) bool) { rc.sendPages(includesNode, false) }

func (rc *rollCall) sendPages(includesNode func(envelope.NodeID) bool, isAudit bool) {
	r := rc.room
	byNode := map[envelope.NodeID][]*member{}
	for _, m := range r.members.order {
		if m.hasSocket() && includesNode(m.node) {
			byNode[m.node] = append(byNode[m.node], m)
		}
	}

	for n, list := range sched.Range(byNode) {
		if rollCallPageSize.IsExceeded(len(list)) { // a single page covers all names
			slices.SortFunc(list, func(a, b *member) int { return strings.Compare(a.name, b.name) })
		}
		after := ""
		for page := range slices.Chunk(list, rollCallPageSize.Value()) {
			roll := stream.RollCall{After: after, IsAudit: isAudit, Conns: make(map[string]uint64, len(page))}
			for _, m := range page {
				roll.Conns[m.name] = m.conn
				after = m.name
			}
			if after != list[len(list)-1].name {
				roll.UpTo = after
			}
			r.Outbox.ToNode(n, r.relayMessageBuilderAfterFlush().RollCall(n, &roll))
		}
	}

	for n := range r.socketsByGateway.Keys() {
		if includesNode(n) && byNode[n] == nil { // all its members are away
			rc.sendEmpty(n)
		}
	}
}

// sendEmpty tells a node that none of its sockets belongs to a member.
func (rc *rollCall) sendEmpty(node envelope.NodeID) {
	r := rc.room
	r.Outbox.ToNode(node, r.relayMessageBuilderAfterFlush().RollCall(node, &stream.RollCall{Offset: r.stream.Offset()}))
}

// handleUnsent schedules a retry for a page of the member list that was not sent to a node because a queue was full.
func (rc *rollCall) handleUnsent(node envelope.NodeID, unsentPage *stream.RollCall) {
	r := rc.room
	if unsentPage.AreNew {
		for name, conn := range sched.Range(unsentPage.Conns) {
			r.ensureRelayRetries().add(relayRetry{name: name, conn: conn, fromOffset: unsentPage.Offset})
		}
	} else {
		r.ensureRelayRetries().addOnce(relayRetry{rollCallNode: node})
	}
}

// handleAttachRequest replies to a relay that is missing a member: it reattaches the socket, or reports that it does not belong to a
// member.
func (rc *rollCall) handleAttachRequest(w *shard.Worker, request *stream.AskAttach) {
	r := rc.room
	if m := r.members.byName[request.Member]; m == nil || m.conn != request.Conn || m.node != request.Node {
		r.sendDetach(request.Node, request.Member, request.Conn)
	} else if request.IsClosed {
		r.markAway(w, m)
	} else {
		r.ensureRelayRetries().add(relayRetry{name: m.name, conn: m.conn, fromOffset: m.attachOffset})
		r.resendFailedRelayMessages(w)
	}
}

func (rc *rollCall) path() resend.Path { return rc.room.Sender().ToAll(envelope.AskMember) }

// restartQueries queries the members without a socket now, and resets the backoff.
func (rc *rollCall) restartQueries(now time.Time, isAlive func(envelope.NodeID) bool) {
	rc.socketless.ResetBackoff()
	rc.querySocketless(now, isAlive)
}

// handleTable restarts the queries, unless they are being retried and the table has only moved partitions. A node that returns causes
// dozens of such tables, while thousands of its members have no socket.
func (rc *rollCall) handleTable(now time.Time, isAlive func(envelope.NodeID) bool) {
	if !rc.socketless.IsSet() {
		rc.liveNodes = nil
	} else if live := rc.liveNodesIfAllOwned(isAlive); live != nil && slices.Equal(live, rc.liveNodes) {
		return
	}

	rc.restartQueries(now, isAlive)
	if rc.socketless.IsSet() {
		rc.liveNodes = rc.liveNodesIfAllOwned(isAlive)
	}
}

// liveNodesIfAllOwned returns nil if a partition has no owner, because the queries to its players are lost.
func (rc *rollCall) liveNodesIfAllOwned(isAlive func(envelope.NodeID) bool) []envelope.NodeID {
	t := rc.room.deps.Replica.Router.Table()
	for partition := range rc.room.members.countByPartition.Keys() {
		if _, isOwned := t.OwnerOf(partition); !isOwned {
			return nil
		}
	}
	return slices.DeleteFunc(slices.Clone(t.Nodes), func(n envelope.NodeID) bool { return !isAlive(n) })
}

// retry repeats the queries that are due.
func (rc *rollCall) retry(now time.Time) {
	if rc.socketless.IsDue(now, rc.path()) {
		rc.querySocketless(now, rc.room.deps.Replica.Router.Table().Has)
	}
	if rc.absent.IsDue(now) {
		rc.queryAbsent(now)
	}
}

func (rc *rollCall) schedule(w retry.Waker) {
	rc.socketless.Schedule(w)
	rc.absent.Schedule(w)
}

// querySocketless queries the members without a socket whose gateway is alive. Example: the gateway was unreachable for a while, so the
// room detached its sockets. If a socket is still open, its client does not know that it gets nothing from the room.
func (rc *rollCall) querySocketless(now time.Time, isAlive func(envelope.NodeID) bool) {
	hasQueried := false
	for _, m := range rc.room.members.order {
		switch {
		case m == nil || m.hasSocket():
		case m.conn == 0 && isAlive(m.node):
			rc.query(m)
			hasQueried = true
		default:
			rc.awaitAbsent(now)
		}
	}

	if hasQueried {
		rc.socketless.Sent(now, resend.Background, rc.path())
	} else {
		rc.socketless.Stop()
	}
}

// handleSocketOn is called when a member without a socket turns out to have one on a gateway. The member is queried until it has resumed.
func (rc *rollCall) handleSocketOn(gateway envelope.NodeID, m *member) {
	r := rc.room
	if m.node != gateway && r.deps.Replica.Router.Table().Has(gateway) {
		m.node = gateway
		r.putMemberSection(m)
	}
	rc.query(m)
	if !rc.socketless.IsSet() {
		rc.socketless.Sent(time.Now(), resend.Background, rc.path())
	}
}

// awaitAbsent gives the members without a socket the time to resume, or to leave when their sessions end.
func (rc *rollCall) awaitAbsent(now time.Time) {
	if ttl := rc.room.deps.SessionTTL; ttl > 0 && !rc.absent.IsSet() {
		rc.absent.Set(now.Add(ttl + ttl/4))
	}
}

// queryAbsent asks the entity of each member who has neither resumed nor left in the time that awaitAbsent gave, whether the player is
// still a member. Example: before a power cut, the room's disk got Ann's join, and the disk of her entity did not. She has no session that
// could end, and would keep her seat forever.
func (rc *rollCall) queryAbsent(now time.Time) {
	rc.absent.Stop()
	for _, m := range rc.room.members.order {
		if m == nil || m.hasSocket() {
			continue
		}
		if m.presence != newlyAway || m.conn == 0 { // the others usually leave by themselves, and a crowd of them would keep the room busy
			rc.query(m)
		}
		if m.presence == newlyAway {
			m.presence = longAway
		}
		rc.awaitAbsent(now)
	}
}

// query asks a player's entity whether the player is a member.
func (rc *rollCall) query(m *member) {
	key := envelope.PlayerPrefix + m.name
	joinRef := cmp.Or(m.joinRef, rc.room.LastUnacknowledgedRef(key, m.session)) // any call can admit a player
	ask := &membership.AskMember{Topic: rc.room.topic, Session: m.session, JoinRef: joinRef}
	rc.room.Outbox.Route(envelope.Pack(key, ask))
}
