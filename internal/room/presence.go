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
func (m *member) hasSocket() bool { return m != nil && m.isAttached && !m.isAway }

// isUnannounced reports whether a game that watches connections has yet to learn that a member has no socket. m may be nil.
func (r *Entity) isUnannounced(m *member) bool {
	return m != nil && m.conn == 0 && !m.isAway && r.game.Caps.WatchesConnections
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

// markAway records that a member has no socket, and tells the game once.
func (r *Entity) markAway(w *shard.Worker, m *member) {
	if m.isAway {
		return
	}

	isNotified := !r.game.Caps.WatchesConnections ||
		r.Invoke(w, r.game, part.Handler{Kind: part.OnConnection}, func(c *part.Context) { r.game.Room.OnConnection(c, m.name, false) })
	if r.members.byName[m.name] == m && isNotified {
		m.isAway = true
		r.putMemberSection(m)
		r.rollCall.awaitAbsent(w.Now())
	}
}

// announceLostSockets tells the game about the members whose sockets the room has dropped, or who have joined without one.
func (r *Entity) announceLostSockets(w *shard.Worker) {
	if r.game == nil || !r.game.Caps.WatchesConnections {
		return
	}
	for _, m := range slices.Clone(r.members.order) { // the game may remove members
		if r.isUnannounced(m) && r.members.byName[m.name] == m {
			r.markAway(w, m)
		}
	}
}

// EachSocket calls f for the sockets that the room or its game believe to be open. It visits at most limit positions in the list of
// members, beginning with from, and returns their number.
//
// If only the game believes in a socket, it has the number 0 on this node. No gateway has such a socket, so the audit checks the room.
func (r *Entity) EachSocket(from, limit int, f func(gateway envelope.NodeID, conn uint64)) (visited int) {
	order := r.members.order
	order = order[min(from, len(order)):min(from+limit, len(order))]
	for _, m := range order {
		if m.hasSocket() {
			f(m.node, m.conn)
		} else if r.isUnannounced(m) {
			f(r.deps.Replica.Router.Self(), 0)
		}
	}
	return len(order)
}

// CheckSockets sends a gateway a roll call, to which it also replies with the sockets that are closed.
func (r *Entity) CheckSockets(w *shard.Worker, gateway envelope.NodeID) {
	r.beginMessage()
	defer r.finishMessage(w)
	r.announceLostSockets(w)
	if r.socketsByGateway.Get(gateway) > 0 && r.rollCall.sendPages(func(n envelope.NodeID) bool { return n == gateway }, true) == 0 {
		r.rollCall.sendEmpty(gateway)
	}
}
