package room

import (
	"maps"
	"slices"
	"strings"
	"time"

	"gamed/internal/base/knob"
	"gamed/internal/base/retry"
	"gamed/internal/base/sched"
	"gamed/internal/entity/membership"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard/resend"
	"gamed/internal/store/state"
)

// maxRemovalsPerRepeat lets the confirmations fit into the room's mailbox.
var maxRemovalsPerRepeat = knob.New("room: batch of removals", 1000, 1)

// removals tells players that the room has ended their membership. It persists and retries each removal until the player's entity confirms
// it. If a crash lost the message, that entity would assume that the room has lost a member, and would join again.
//
// A member's move from playing to spectating, or back, is announced in the same way. If it were lost, an eliminated player could go on
// voting.
type removals struct {
	room    *Entity
	pending *pendingRemovals // nil: all are confirmed
}

type pendingRemovals struct {
	byPlayer map[string]*membership.Removed
	queue    []string // the players whom the current pass of retries has not reached yet
	timer    resend.Timer
}

func (rs *removals) isEmpty() bool { return rs.pending == nil }

// unconfirmed returns the removals by player.
func (rs *removals) unconfirmed() map[string]*membership.Removed {
	if rs.isEmpty() {
		return nil
	}
	return rs.pending.byPlayer
}

// announce persists and sends the removal of a member.
func (rs *removals) announce(now time.Time, topic string, m *member, reason part.EndReason, finalPushes string) {
	rs.persistAndSend(now, m,
		&membership.Removed{Topic: topic, Session: m.session, Reason: reason, JoinRef: m.joinRef, FinalPushes: finalPushes})
}

// announceMove persists and sends whether a member is a spectator now. It replaces an unconfirmed move.
func (rs *removals) announceMove(now time.Time, topic string, m *member) {
	move := &membership.Removed{Topic: topic, Session: m.session, Move: now.UnixNano(), IsSpectator: m.group == part.Spectators}
	if previous := rs.unconfirmed()[m.name]; previous != nil {
		move.Move = max(move.Move, previous.Move+1)
	}
	rs.persistAndSend(now, m, move)
}

func (rs *removals) persistAndSend(now time.Time, m *member, removal *membership.Removed) {
	isFirst := rs.isEmpty()
	rs.add(m.name, removal)
	if isFirst {
		rs.pending.timer.Sent(now, resend.Normal, rs.path())
	}
	rs.room.local.Change.Put(state.RemovalPrefix+m.name, rs.encode(*removal))
	rs.send(m.name)
}

func (rs *removals) encode(removal membership.Removed) []byte {
	if len(rs.unconfirmed()) > maxFinalViewers {
		removal = removal.WithoutFinalPushes()
	}
	return envelope.Marshal(&removal)
}

func (rs *removals) add(player string, removal *membership.Removed) {
	if rs.isEmpty() {
		rs.pending = &pendingRemovals{byPlayer: map[string]*membership.Removed{}}
	}
	rs.pending.byPlayer[player] = removal
}

// send does nothing if the player has confirmed the removal.
func (rs *removals) send(player string) {
	if removal := rs.unconfirmed()[player]; removal != nil {
		rs.room.Outbox.Route(envelope.Pack(envelope.PlayerPrefix+player, removal))
	}
}

// remind resends the message that the room has removed this session's player, and reports whether such a removal is unconfirmed. Call it
// before replying to a player's entity, so that the entity knows why the player is not a member.
func (rs *removals) remind(playerKey, session string) (wasRemoved bool) {
	player, _ := envelope.PlayerOf(playerKey)
	removal := rs.unconfirmed()[player]
	if removal == nil || removal.Session != session || removal.IsMove() {
		return false
	}
	rs.send(player)
	return true
}

func (rs *removals) confirm(m *membership.RemovalSeen) {
	if removal := rs.unconfirmed()[m.Player]; removal != nil && removal.WithoutFinalPushes() == m.Removed {
		rs.pending.timer.ResetBackoff()
		rs.forget(m.Player)
	}
}

func (rs *removals) forget(player string) {
	if rs.unconfirmed()[player] == nil {
		return
	}

	rs.room.local.Change.Delete(state.RemovalPrefix + player)
	delete(rs.pending.byPlayer, player)
	if len(rs.pending.byPlayer) == 0 {
		rs.pending = nil
	}
}

func (rs *removals) path() resend.Path {
	return rs.room.Sender().ToAll(envelope.Removed)
}

// retry resends the next batch of unconfirmed removals if it is due.
func (rs *removals) retry(now time.Time) {
	if rs.isEmpty() || !rs.pending.timer.IsDue(now, rs.path()) {
		return
	}

	rs.pending.timer.Sent(now, resend.Normal, rs.path())
	if len(rs.pending.queue) == 0 {
		rs.pending.queue = slices.Sorted(maps.Keys(rs.unconfirmed()))
	}

	count := maxRemovalsPerRepeat.Clamp(len(rs.pending.queue))
	for _, player := range rs.pending.queue[:count] {
		rs.send(player)
	}
	rs.pending.queue = rs.pending.queue[count:]
}

func (rs *removals) schedule(w retry.Waker) {
	if !rs.isEmpty() {
		rs.pending.timer.Schedule(w)
	}
}

// record adds all removals to a snapshot of the room.
func (rs *removals) record(c *state.Change) {
	for player, removal := range sched.Range(rs.unconfirmed()) {
		c.Put(state.RemovalPrefix+player, rs.encode(*removal))
	}
}

// load restores the removals, which are then due at once. It returns the players whose removal could not be decoded.
func (rs *removals) load(now time.Time, sections state.Sections) (damaged []string) {
	for name, b := range sched.Range(sections) {
		player, ok := strings.CutPrefix(name, state.RemovalPrefix)
		if !ok {
			continue
		}

		removal := new(membership.Removed)
		if envelope.Unmarshal(b, removal) != nil {
			damaged = append(damaged, player)
			continue
		}
		rs.add(player, removal)
		rs.pending.timer.Set(now)
	}
	return damaged
}
