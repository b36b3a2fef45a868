package room

import (
	"cmp"
	"slices"
	"strings"

	"gamed/internal/entity/stream"
	"gamed/internal/envelope"
	"gamed/internal/replica"
	"gamed/internal/shard"
	"gamed/protocol/delta"
)

// member is one player in a room.
type member struct {
	name     string
	session  string
	group    string
	node     envelope.NodeID // the gateway of its client
	conn     uint64          // the client's connection on node; 0: no socket
	joined   uint64          // the stream's offset at the join
	since    uint64          // the client had the stream up to this offset when conn was attached
	parting  stream.Parting
	part     uint16      // the partition of the player's key
	place    int         // in roster.order
	seq      uint64      // counts up; the order in which members joined
	attached bool        // the relay of node gives it the stream
	away     bool        // the game was told that the member's socket ended
	missed   bool        // conn resumed too late for the history, so its stream begins with the topic's state
	size     int         // bytes of the member's state
	isNamed  bool        // the member was sent a push by name or group. Such a push is not replayed, so a resume ends with "state"
	view     *delta.View // what the client has when transfer is over; nil: nothing that the room can rely on
	transfer *transfer
	joinRef  uint64     // of the call with which the player joined; 0: another owner has executed it
	joinSum  uint64     // its fingerprint
	recent   []answered // the last client calls that changed something
}

// roster is the list of a room's members, in the order in which they joined. It implements part.Roster for the message that is being
// handled.
type roster struct {
	byName map[string]*member
	past   pastCalls         // remembered calls of players who are not members
	turns  []turn            // remembered calls of members, oldest first
	order  []*member         // members by place; nil where a member has left
	parts  map[uint16]int    // the number of members in each partition
	next   uint64            // the largest seq given
	nodes  []envelope.NodeID // the nodes of members' sockets. The copy has the same list, and members name their node by its place in it
	size   int               // bytes of the members' states

	groups    map[string]int        // the number of members in each group
	audiences map[string][]audience // by group; see audienceOf

	cause *envelope.Envelope // the call being handled
	log   []func()           // functions that undo what this message changed; the last one runs first
	left  []*member          // members that this message removed
	full  bool               // a player could not join, because the room is full
}

// begin prepares for one message. e is nil if the message is not a call.
func (r *roster) begin(e *envelope.Envelope) {
	if r.byName == nil {
		r.byName = map[string]*member{}
		r.parts = map[uint16]int{}
	}
	if len(r.order) > 64 && len(r.order) > 2*len(r.byName) { // not in drop: a handler may remove members while it loops over them
		r.compact()
	}

	clear(r.log)
	r.cause = e
	r.log = r.log[:0]
	r.left = r.left[:0]
	r.full = false
}

// undo reverts what this message changed.
func (r *roster) undo() {
	for i := len(r.log) - 1; i >= 0; i-- {
		r.log[i]()
	}
	clear(r.log)
	r.log = r.log[:0]
}

// caller returns the player whose call is being handled; "": it is no player's call.
func (r *roster) caller() string {
	if r.cause == nil {
		return ""
	}
	name, _ := envelope.PlayerOf(r.cause.From)
	return name
}

// Len implements part.Roster.
func (r *roster) Len() int { return len(r.byName) }

// Has implements part.Roster.
func (r *roster) Has(player string) bool { return r.byName[player] != nil }

// Each implements part.Roster.
func (r *roster) Each(f func(player string) bool) {
	for _, m := range r.order {
		if m != nil && !f(m.name) {
			return
		}
	}
}

// Join implements part.Roster.
func (r *roster) Join() bool {
	e := r.cause
	if e == nil || e.Session == "" {
		return false
	}

	name, ok := envelope.PlayerOf(e.From)
	if !ok {
		return false
	}

	if m := r.byName[name]; m != nil {
		if m.session == e.Session {
			return false
		}
		// the old membership is of a session that has ended. Its leave is still on the way, and names the old session, so it does no harm
		r.Remove(name)
	} else if r.size >= maxRoster {
		r.full = true
		return false
	}

	name = strings.Clone(name)
	m := &member{name: name, session: e.Session, node: e.Node, conn: e.Conn, part: shard.PartitionOf(envelope.PlayerPrefix + name)}
	r.add(m)
	r.log = append(r.log, func() { r.drop(m) })
	return true
}

// maxRoster is the limit for the bytes of all members' states: the room with its members must fit into what a copy accepts. It is enough
// for a million players.
const maxRoster = replica.MaxState / 8 * 7

// sized notes the length of a member's state.
func (r *roster) sized(m *member, state int) {
	size := len(memberSection) + len(m.name) + state
	r.size += size - m.size
	m.size = size
}

// Remove implements part.Roster.
func (r *roster) Remove(player string) bool {
	m := r.byName[player]
	if m == nil {
		return false
	}
	r.drop(m)
	r.left = append(r.left, m)
	r.log = append(r.log, func() { r.readd(m) })
	return true
}

func (r *roster) add(m *member) {
	m.seq = cmp.Or(m.seq, r.next+1)
	r.next = max(r.next, m.seq)
	m.place = len(r.order)
	r.order = append(r.order, m)
	r.byName[m.name] = m
	r.parts[m.part]++
	r.count(m.group, 1)
	r.size += m.size
}

// readd puts a member back in the place it had.
func (r *roster) readd(m *member) {
	r.add(m)
	r.compact()
	slices.SortFunc(r.order, func(a, b *member) int { return cmp.Compare(a.seq, b.seq) })
	r.renumber()
}

func (r *roster) drop(m *member) {
	delete(r.byName, m.name)
	r.size -= m.size
	r.count(m.group, -1)
	r.order[m.place] = nil
	r.parts[m.part]--
	if r.parts[m.part] == 0 {
		delete(r.parts, m.part)
	}
}

// compact removes the nil places from the order.
func (r *roster) compact() {
	r.order = slices.DeleteFunc(r.order, func(m *member) bool { return m == nil })
	r.renumber()
}

func (r *roster) renumber() {
	for i, m := range r.order {
		m.place = i
	}
}

// gone returns the member of this name that the present message removed; nil: it removed none.
func (r *roster) gone(name string) *member {
	for i, m := range r.left {
		if m.name == name {
			r.left = append(r.left[:i], r.left[i+1:]...)
			return m
		}
	}
	return nil
}
