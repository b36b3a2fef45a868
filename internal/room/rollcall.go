package room

import (
	"slices"
	"strings"
	"time"

	"gamed/internal/entity/membership"
	"gamed/internal/entity/stream"
	"gamed/internal/envelope"
	"gamed/internal/shard"
)

// The roll call makes a home and its relays agree on who is a member. They can disagree in two cases:
//   - The old home died. Its copy had a join of which the gateway had not heard yet.
//   - The link to a gateway's node broke with an Attach or Detach on its way.
//
// So the home tells each node with members' sockets who they are. The relay asks for members that it lacks, and removes those that are not
// named.

// rollPage is the number of members in one message. Each takes two of its protocol.MaxValues values.
const rollPage = 2000

// Linked is called when there is a link to a node again. It calls the roll of that node.
func (h *Entity) Linked(w *shard.Worker, name string) {
	there := func(n envelope.NodeID) bool { return n.Name == name }
	for n := range h.nodes {
		if there(n) {
			h.start()
			defer h.finish(w)
			h.callRoll(there)
			h.forgetViewsOn(there)
			return
		}
	}
}

// callRoll tells each of the chosen nodes which of its sockets are members', in pages sorted by name.
func (h *Entity) callRoll(these func(envelope.NodeID) bool) {
	byNode := map[envelope.NodeID][]*member{}
	for _, m := range h.members.order {
		if m != nil && m.attached && these(m.node) {
			byNode[m.node] = append(byNode[m.node], m)
		}
	}

	for n, list := range byNode {
		slices.SortFunc(list, func(a, b *member) int { return strings.Compare(a.name, b.name) })
		after := ""
		for page := range slices.Chunk(list, rollPage) {
			roll := stream.RollCall{After: after, Conns: make(map[string]uint64, len(page))}
			for _, m := range page {
				roll.Conns[m.name] = m.conn
				after = m.name
			}
			if after != list[len(list)-1].name {
				roll.UpTo = after
			}
			h.Outbox.ToNode(n, h.source().RollCall(n, &roll))
		}
	}
}

// rollRefused notes a page that has met a full queue.
func (h *Entity) rollRefused(node envelope.NodeID, page *stream.RollCall) {
	if page.AreNew {
		for name, conn := range page.Conns {
			h.late = append(h.late, late{name: name, conn: conn, from: page.Offset})
		}
	} else if l := (late{roll: node}); !slices.Contains(h.late, l) {
		h.late = append(h.late, l)
	}
}

// term returns the home's fencing token. Relays obey the home with the largest term.
func (h *Entity) term() uint64 {
	return h.deps.Replica.Router.Table().PartitionTerm[shard.PartitionOf(h.Key)]
}

// source makes the next message to a relay.
func (h *Entity) source() stream.Source {
	h.attachAll()
	return stream.Source{Topic: h.topic, Term: h.term()}
}

// attachAgain answers a relay that lacks a member: it attaches the socket again, or says that it is no member's.
func (h *Entity) attachAgain(w *shard.Worker, ask *stream.AskAttach) {
	if m := h.members.byName[ask.Member]; m == nil || m.conn != ask.Conn || m.node != ask.Node {
		h.detachFrom(ask.Node, ask.Member, ask.Conn)
	} else {
		h.late = append(h.late, late{name: m.name, conn: m.conn, from: m.since})
		h.attachLate(w)
	}
}

// The pauses between two questions to a member's entity whether the player is a member. The question or its answer may be lost. Each pause
// is twice as long as the one before.
const (
	unsureFirst = time.Second
	unsureMost  = time.Minute
)

// question is the time of the next question to members' entities.
type question struct {
	at    time.Time // zero: no member has to be asked
	after time.Duration
}

// askUnsure asks the entities of members without a socket whether they are members, if their gateway is alive. Example: the gateway could
// not be reached for a while, so the room took the sockets away. If the player's socket is still open there, the client does not know that
// it gets nothing from the room. after is the pause before this question; 0: the members were not asked yet.
func (h *Entity) askUnsure(now time.Time, alive func(envelope.NodeID) bool, after time.Duration) {
	h.unsure = question{}
	for _, m := range h.members.order {
		switch {
		case m == nil || m.conn != 0:
		case alive(m.node):
			h.askMember(m)
			next := min(max(unsureFirst, 2*after), unsureMost)
			h.unsure = question{now.Add(next), next}
		case h.absentAt.IsZero():
			h.expectAbsent(now)
		}
	}
}

// expectAbsent gives the members whose gateway is gone the time to resume, or to leave when their sessions end.
func (h *Entity) expectAbsent(now time.Time) {
	if ttl := h.deps.SessionTTL; ttl > 0 {
		h.absentAt = now.Add(ttl + ttl/4)
	}
}

// askAbsent asks the entities of the members that have done neither. Example: before a power cut, the room's disk got Ann's join, and the
// disk of her entity did not. She has no session that could end, and would keep her seat for ever.
func (h *Entity) askAbsent(now time.Time) {
	h.absentAt = time.Time{}
	for _, m := range h.members.order {
		if m != nil && m.conn == 0 {
			h.askMember(m)
			h.expectAbsent(now)
		}
	}
}

// askMember asks a player's entity whether the player is a member.
func (h *Entity) askMember(m *member) {
	h.Outbox.Route(envelope.Pack(envelope.PlayerPrefix+m.name, &membership.AskMember{Topic: h.topic, Session: m.session}))
}
