package room

import (
	"slices"

	"gamed/internal/base/sched"
	"gamed/internal/entity/membership"
	"gamed/internal/entity/stream"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard"
)

// hasSocket reports whether the room believes that the member's socket is open. m may be nil.
func (m *member) hasSocket() bool { return m != nil && m.isAttached && !m.isAway() }

// isUnannounced reports whether a game that watches connections has yet to learn whether a member has a socket. m may be nil.
func (r *Entity) isUnannounced(m *member) bool {
	return m != nil && m.isAwayForGame != (m.isAway() || m.conn == 0) && r.game.Caps.WatchesConnections
}

// handleSocketClosed handles a player's message that its socket has closed. The member may have another one by now.
func (r *Entity) handleSocketClosed(w *shard.Worker, closed *membership.Dropped) {
	m := r.findMember(closed.Player, closed.Session)
	if m != nil && m.node == closed.Node && (m.conn == closed.Conn || m.conn == 0) {
		r.markAway(w, m)
	}
}

// handleSocketsClosed handles the same news from a gateway.
func (r *Entity) handleSocketsClosed(w *shard.Worker, closed *stream.SocketsClosed) {
	for name, conn := range sched.Range(closed.Conns) {
		if m := r.members.byName[name]; m != nil && m.node == closed.Node && m.conn == conn {
			r.markAway(w, m)
		}
	}
}

// markAway records that a member has no socket, and tells the game.
func (r *Entity) markAway(w *shard.Worker, m *member) {
	if !m.isAway() {
		m.presence = newlyAway
		r.rollCall.awaitAbsent(w.Now())
	}
	r.announceConnection(w, m)
}

// announceConnection tells the game whether a member has a socket, unless it knows. If the hook cannot run now, the audit retries it.
func (r *Entity) announceConnection(w *shard.Worker, m *member) {
	if m.isAwayForGame == m.isAway() {
		return
	}

	hook := func(c *part.Context) { r.game.Room.OnConnection(c, m.name, !m.isAway()) }
	isFinal := !r.game.Caps.WatchesConnections || r.InvokeOrPostpone(w, r.game, part.Handler{Kind: part.OnConnection}, hook)
	if isFinal && r.members.byName[m.name] == m {
		m.isAwayForGame = m.isAway()
		r.putMemberSection(m)
	}
}

// announceConnections tells the game what it has yet to learn, for example that the room has dropped a gateway's sockets.
func (r *Entity) announceConnections(w *shard.Worker) {
	if r.game == nil || !r.game.Caps.WatchesConnections {
		return
	}
	for _, m := range slices.Clone(r.members.order) { // the game may remove members
		switch {
		case !r.isUnannounced(m) || r.members.byName[m.name] != m:
		case m.conn == 0:
			r.markAway(w, m)
		default:
			r.announceConnection(w, m)
		}
	}
}

// EachSocket calls f for the sockets that the room believes to be open. It visits at most limit positions in the list of
// members, beginning with from, and returns their number.
//
// A member about whom the game is wrong also has the socket 0 on this node. No gateway has that one, so the audit checks the room.
func (r *Entity) EachSocket(from, limit int, f func(gateway envelope.NodeID, conn uint64)) (visited int) {
	order := r.members.order
	order = order[min(from, len(order)):min(from+limit, len(order))]
	for _, m := range order {
		if m.hasSocket() {
			f(m.node, m.conn)
		}
		if r.isUnannounced(m) {
			f(r.deps.Replica.Router.Self(), 0)
		}
	}
	return len(order)
}

// CheckSockets sends a gateway a roll call, to which it also replies with the sockets that are closed. It returns the number of members.
func (r *Entity) CheckSockets(w *shard.Worker, gateway envelope.NodeID) (members int) {
	r.beginMessage()
	defer r.finishMessage(w)
	r.announceConnections(w)
	if r.socketsByGateway.Get(gateway) > 0 {
		r.rollCall.sendPages(func(n envelope.NodeID) bool { return n == gateway }, true)
	}
	return r.members.Len()
}
