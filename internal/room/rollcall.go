package room

import (
	"slices"
	"strings"
	"time"

	"gamed/internal/entity/membership"
	"gamed/internal/entity/stream"
	"gamed/internal/envelope"
	"gamed/internal/sched"
	"gamed/internal/shard"
)

// The roll call makes a room and its relays agree on who is a member. They can disagree in two cases:
//   - The old owner died. Its copy had a join of which the gateway had not heard yet.
//   - The link to a gateway's node broke with an Attach or Detach on its way.
//
// So the room tells each node with members' sockets who they are. The relay asks for members that it lacks, and removes those that are not
// named.

// rollCallPageSize is the number of members in one message. Each takes two of its protocol.MaxValues values.
const rollCallPageSize = 2000

// HandleLinkUp is called when there is a link to a node again. It sends that node its requests again, and a roll call.
func (r *Entity) HandleLinkUp(w *shard.Worker, nodeName string) {
	if r.HasRequestsTo(nodeName) {
		r.beginMessage()
		r.RepeatRequests(w)
		r.finishMessage(w)
	}

	isLinkedNode := func(n envelope.NodeID) bool { return n.Name == nodeName }
	for n := range sched.Range(r.socketsByGateway) {
		if isLinkedNode(n) {
			r.beginMessage()
			defer r.finishMessage(w)
			r.sendMemberListsToRelays(isLinkedNode)
			r.scheduleFullViewsOnNodes(isLinkedNode)
			return
		}
	}
}

// sendMemberListsToRelays tells each of the chosen nodes which of its sockets are members', in pages sorted by name.
func (r *Entity) sendMemberListsToRelays(includesNode func(envelope.NodeID) bool) {
	byNode := map[envelope.NodeID][]*member{}
	for _, m := range r.members.order {
		if m != nil && m.isAttached && includesNode(m.node) {
			byNode[m.node] = append(byNode[m.node], m)
		}
	}

	for n, list := range sched.Range(byNode) {
		if len(list) > rollCallPageSize { // a single page covers all names
			slices.SortFunc(list, func(a, b *member) int { return strings.Compare(a.name, b.name) })
		}
		after := ""
		for page := range slices.Chunk(list, rollCallPageSize) {
			roll := stream.RollCall{After: after, Conns: make(map[string]uint64, len(page))}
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
}

// scheduleMemberListResend records a page that has met a full queue.
func (r *Entity) scheduleMemberListResend(node envelope.NodeID, unsentPage *stream.RollCall) {
	if unsentPage.AreNew {
		for name, conn := range sched.Range(unsentPage.Conns) {
			r.relayRetries = append(r.relayRetries, relayRetry{name: name, conn: conn, fromOffset: unsentPage.Offset})
		}
	} else if l := (relayRetry{rollCallNode: node}); !slices.Contains(r.relayRetries, l) {
		r.relayRetries = append(r.relayRetries, l)
	}
}

// ownerTerm returns the fencing token of the room's owner. Relays obey the owner with the largest term.
func (r *Entity) ownerTerm() uint64 {
	return r.deps.Replica.Router.Table().PartitionTerm[shard.PartitionOf(r.Key)]
}

// relayMessageBuilderAfterFlush returns the maker of the next message to a relay. The queued attaches must leave before that message.
func (r *Entity) relayMessageBuilderAfterFlush() stream.Source {
	r.flushQueuedAttaches()
	return stream.Source{Topic: r.topic, Term: r.ownerTerm()}
}

// handleAttachRequest answers a relay that lacks a member: it attaches the socket again, or says that it is no member's.
func (r *Entity) handleAttachRequest(w *shard.Worker, request *stream.AskAttach) {
	if m := r.members.byName[request.Member]; m == nil || m.conn != request.Conn || m.node != request.Node {
		r.sendDetach(request.Node, request.Member, request.Conn)
	} else {
		r.relayRetries = append(r.relayRetries, relayRetry{name: m.name, conn: m.conn, fromOffset: m.attachOffset})
		r.resendFailedRelayMessages(w)
	}
}

// The pauses between two questions to a member's entity whether the player is a member. The question or its answer may be lost. Each pause
// is twice as long as the one before.
const (
	minMemberQueryDelay = time.Second
	maxMemberQueryDelay = time.Minute
)

// querySchedule is the time of the next question to members' entities.
type querySchedule struct {
	at    time.Time // zero: no member has to be asked
	delay time.Duration
}

// queryMembershipOfSocketless asks the entities of members without a socket whether they are members, if their gateway is alive. Example:
// the gateway could not be reached for a while, so the room took the sockets away. If the player's socket is still open there, the client
// does not know that it gets nothing from the room. lastDelay is the pause before this question; 0: the members were not asked yet.
func (r *Entity) queryMembershipOfSocketless(now time.Time, isAlive func(envelope.NodeID) bool, lastDelay time.Duration) {
	r.memberQuery = querySchedule{}
	for _, m := range r.members.order {
		switch {
		case m == nil || m.conn != 0:
		case isAlive(m.node):
			r.sendMembershipQuery(m)
			next := min(max(minMemberQueryDelay, 2*lastDelay), maxMemberQueryDelay)
			r.memberQuery = querySchedule{now.Add(next), next}
		case r.absentQueryAt.IsZero():
			r.scheduleAbsentMemberQuery(now)
		}
	}
}

// scheduleAbsentMemberQuery gives the members whose gateway is gone the time to resume, or to leave when their sessions end.
func (r *Entity) scheduleAbsentMemberQuery(now time.Time) {
	if ttl := r.deps.SessionTTL; ttl > 0 {
		r.absentQueryAt = now.Add(ttl + ttl/4)
	}
}

// queryMembershipOfAbsent asks the entities of the members that have neither resumed nor left in that time. Example: before a power cut,
// the room's disk got Ann's join, and the disk of her entity did not. She has no session that could end, and would keep her seat for ever.
func (r *Entity) queryMembershipOfAbsent(now time.Time) {
	r.absentQueryAt = time.Time{}
	for _, m := range r.members.order {
		if m != nil && m.conn == 0 {
			r.sendMembershipQuery(m)
			r.scheduleAbsentMemberQuery(now)
		}
	}
}

// sendMembershipQuery asks a player's entity whether the player is a member.
func (r *Entity) sendMembershipQuery(m *member) {
	r.Outbox.Route(envelope.Pack(envelope.PlayerPrefix+m.name, &membership.AskMember{Topic: r.topic, Session: m.session}))
}
