package room

import (
	"cmp"
	"slices"
	"strings"

	"gamed/internal/entity/membership"
	"gamed/internal/entity/stream"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/replica"
	"gamed/internal/room/smallmap"
	"gamed/internal/shard"
	"gamed/internal/store/state"
	"gamed/internal/wire/delta"
)

// member is one player in a room. It belongs to a session, and outlives that session's sockets.
//
// Invariants between two messages:
//   - isAttached is true exactly if conn is not 0, and Entity.socketsByGateway counts the attached members.
//   - view and transfer are nil unless the member is attached.
//   - A conn of 0 need not be recorded if the majority's table lacks the gateway, because the next owner finds that too. See lostSockets
//     for a gateway that returns.
//   - isAwayForGame follows isAway() once the game's OnConnection has run. Only isAwayForGame is recorded.
type member struct {
	name            string
	session         string
	group           string
	node            envelope.NodeID // the gateway of its client
	conn            uint64          // the client's connection on node; 0: no socket
	joinOffset      uint64          // the stream's offset at the join
	attachOffset    uint64          // the client had the stream up to this offset when conn was attached
	partition       uint16          // the partition of the player's key
	index           int             // in roster.order
	seq             uint64          // counts up; the order in which members joined
	isAttached      bool            // the relay of node gives it the stream
	presence        presence
	isAwayForGame   bool // isAway(), as far as the game has been told
	hasMissed       bool // conn resumed too late for the history, so its stream begins with the topic's state
	attendance      attendance
	size            int  // bytes of the member's state
	gotTargetedPush bool // the member was sent a push outside the stream. Such a push is not replayed, so a resume ends with "state"
	needsRepair     bool // it is in receipts.repairs
	unconfirmed     unconfirmedPushes
	view            *delta.View   // the client's view once transfer is complete; nil: unknown
	transfer        *viewTransfer // nil: no part of a view waits in the room
	joinRef         uint64        // of the client's join that began the membership; 0: there was none
}

// presence is what the room has heard of a member's socket.
type presence uint8

const (
	connected presence = iota
	newlyAway          // the socket is closed, or the room has dropped it, since the last rollCall.queryAbsent
	longAway           // it was away at that query already
)

// wasReadmitted reports whether the room had lost the member, and the player's entity has joined again in its client's name.
func (m *member) wasReadmitted() bool { return membership.IsStateRef(m.joinRef) }

// mayBeOfLostMembership reports whether the client may have got an offset before it was readmitted. Without a jump that is so for any
// offset, because a room that the store has lost numbers its pushes from 1 again.
func (m *member) mayBeOfLostMembership(seen uint64) bool {
	return m.wasReadmitted() && (seen < m.joinOffset || !stream.IsAfterJump(seen))
}

func (m *member) isAway() bool { return m.presence != connected }

// attendance says whether a member's client is present, as far as the play clock knows. It is not persisted: the room's next owner assumes
// that everybody is present, and so errs on the side of waiting.
type attendance uint8

const (
	present attendance = iota
	awaited            // the servers have lost its socket or its state, and the clock is stopped until it has resumed
	absent             // the client disconnected by itself, or did not reconnect in time
)

// roster is the list of a room's members, in the order in which they joined. It implements part.Roster for the message that is being
// handled.
type roster struct {
	areAllMarked bool // every member has gotTargetedPush, so a broadcast need not visit them

	byName           map[string]*member
	order            []*member                 // by member.index; nil where a member has left
	countByPartition smallmap.Map[uint16, int] // the number of members in each partition
	lastSeq          uint64                    // the largest member.seq so far
	awaited          int                       // the number of members whose attendance is awaited
	// the nodes of members' sockets. The copy has the same list, and members name their node by its index in it
	nodes       []envelope.NodeID
	historyTerm uint64 // the partition's HistoryTerm when the room last ran with these nodes; see jumpAfterStart
	size        int    // bytes of the members' states

	groups smallmap.Map[string, *memberGroup] // the non-empty groups

	currentCall *envelope.Envelope // the call being handled
	undoLog     []func()           // functions that undo what this message changed; the last one runs first
	removed     []*member          // members that this message removed
	wasFull     bool               // a player could not join, because the room is full
}

// resetPerMessageState prepares for one message. call is nil if the message is not a call.
func (r *roster) resetPerMessageState(call *envelope.Envelope) {
	if r.byName == nil {
		r.byName = map[string]*member{}
	}
	if len(r.order) > 64 && len(r.order) > 2*len(r.byName) { // not in deleteMember: a handler may remove members while it loops over them
		r.compactMemberList()
	}

	clear(r.undoLog)
	r.currentCall = call
	r.undoLog = r.undoLog[:0]
	r.removed = r.removed[:0]
	r.wasFull = false
}

// undoChanges reverts what this message changed.
func (r *roster) undoChanges() {
	for _, undo := range slices.Backward(r.undoLog) {
		undo()
	}
	clear(r.undoLog)
	r.undoLog = r.undoLog[:0]
}

// callerName returns the player whose call is being handled; "": it is not a player's call.
func (r *roster) callerName() string {
	if r.currentCall == nil {
		return ""
	}
	name, _ := envelope.PlayerOf(r.currentCall.From)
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
	e := r.currentCall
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
	} else if r.size >= maxRosterBytes {
		r.wasFull = true
		return false
	}

	name = strings.Clone(name)
	m := &member{name: name, session: e.Session, node: e.Node, conn: e.Conn, partition: shard.PartitionOf(envelope.PlayerPrefix + name)}
	if e.Flags.Has(envelope.FlagClient) && e.Event == part.JoinEvent {
		m.joinRef = e.Ref
	}
	r.add(m)
	r.undoLog = append(r.undoLog, func() { r.deleteMember(m) })
	return true
}

// maxRosterBytes is the limit for the bytes of all members' states: the room with its members must fit into the largest state that a
// replica accepts. It is enough for a million players.
const maxRosterBytes = replica.MaxState / 8 * 7

// updateMemberSize records the length of a member's state.
func (r *roster) updateMemberSize(m *member, encodedBytes int) {
	size := len(state.MemberPrefix) + len(m.name) + encodedBytes
	r.size += size - m.size
	m.size = size
}

// Remove implements part.Roster.
func (r *roster) Remove(player string) bool {
	m := r.byName[player]
	if m == nil {
		return false
	}
	r.deleteMember(m)
	r.removed = append(r.removed, m)
	r.undoLog = append(r.undoLog, func() { r.reinsertInJoinOrder(m) })
	return true
}

func (r *roster) add(m *member) {
	m.seq = cmp.Or(m.seq, r.lastSeq+1)
	r.lastSeq = max(r.lastSeq, m.seq)
	r.areAllMarked = false
	m.index = len(r.order)
	r.order = append(r.order, m)
	r.byName[m.name] = m
	r.countByPartition.Put(m.partition, r.countByPartition.Get(m.partition)+1)
	r.adjustGroupSize(m.group, 1)
	r.size += m.size
	if m.attendance == awaited {
		r.awaited++
	}
}

func (r *roster) setAttendance(m *member, a attendance) {
	if m.attendance == awaited {
		r.awaited--
	}
	if a == awaited {
		r.awaited++
	}
	m.attendance = a
}

// stopAwaitingAll marks the members who have not reconnected as absent.
func (r *roster) stopAwaitingAll() {
	for i := 0; r.awaited > 0 && i < len(r.order); i++ {
		if m := r.order[i]; m != nil && m.attendance == awaited {
			r.setAttendance(m, absent)
		}
	}
}

// reinsertInJoinOrder puts a member back at the position it had.
func (r *roster) reinsertInJoinOrder(m *member) {
	r.add(m)
	r.compactMemberList()
	slices.SortFunc(r.order, func(a, b *member) int { return cmp.Compare(a.seq, b.seq) })
	r.reindexMembers()
}

func (r *roster) deleteMember(m *member) {
	delete(r.byName, m.name)
	if m.attendance == awaited {
		r.awaited--
	}
	r.size -= m.size
	r.adjustGroupSize(m.group, -1)
	r.order[m.index] = nil
	r.countByPartition.Put(m.partition, r.countByPartition.Get(m.partition)-1)
	if r.countByPartition.Get(m.partition) == 0 {
		r.countByPartition.Delete(m.partition)
	}
}

// compactMemberList removes the nil slots from the order.
func (r *roster) compactMemberList() {
	r.order = slices.DeleteFunc(r.order, func(m *member) bool { return m == nil })
	r.reindexMembers()
}

func (r *roster) reindexMembers() {
	for i, m := range r.order {
		m.index = i
	}
}

// takeRemovedMember returns the member of this name that the current message removed; nil: it removed none.
func (r *roster) takeRemovedMember(name string) *member {
	for i, m := range r.removed {
		if m.name == name {
			r.removed = append(r.removed[:i], r.removed[i+1:]...)
			return m
		}
	}
	return nil
}
