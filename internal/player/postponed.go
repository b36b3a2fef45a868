package player

import (
	"slices"
	"strings"

	"gamed/internal/base/sched"
	"gamed/internal/entity"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/internal/shard/actor"
	"gamed/internal/store/state"
)

// OnlyAwaitsClient reports whether a stored player has a session, and no room needs it in memory. A contestant is needed: a room's tallies
// and queries reach only players in memory. followsRoom means that the player is in a show, but has no open stake in it.
func OnlyAwaitsClient(s state.Sections, games map[string]*part.Game) (isWaiting, followsRoom bool) {
	session, _, hasSession := parseSession(s[state.SessionSection])
	if !hasSession || hasOpenStake(s, games) {
		return false, false
	}
	return true, slices.ContainsFunc(session.topics, func(topic string) bool { return followsRoomIn(topic, games) })
}

// hasOpenStake reports whether a part that has not settled has added to a tally, or has a timer and follows its room.
func hasOpenStake(s state.Sections, games map[string]*part.Game) (isOpen bool) {
	settled := SettledTopics(s)
	for name := range sched.Range(s) {
		round, isTally := strings.CutPrefix(name, state.TallyPrefix)
		topic, _, _ := strings.Cut(round, "\x00")
		isOpen = isOpen || isTally && !slices.Contains(settled, topic)
	}
	entity.StoredTimers(s).Each(func(t actor.Timer) {
		isOpen = isOpen || followsRoomIn(t.Scope, games) && !slices.Contains(settled, t.Scope)
	})
	return isOpen
}

// leftRoomBytes is what it takes to load a room and leave it, with the messages and store writes. All restored sessions may end at once.
const leftRoomBytes = 12 << 10

// StoredBytes estimates how much memory a stored entity takes once it is loaded. For a player that includes the rooms of its session.
func StoredBytes(s state.Sections) int {
	bytes := playerBytes + s.Footprint()
	if session, _, ok := parseSession(s[state.SessionSection]); ok {
		bytes += leftRoomBytes * len(session.topics)
	}
	return bytes
}

// ExpireSession ends a session whose time has passed while it was only in the store. If its gateway may still have the socket, the session
// continues like any other.
func (p *Entity) ExpireSession(w *shard.Worker) {
	s := p.session
	if s == nil || s.conn != 0 && p.deps.Replica.Router.Table().Has(s.node) || p.mayBeAcrossNetworkSplit(s.node) {
		return
	}

	p.beginMessage()
	s.conn = 0
	p.endSession(w, part.DownEnded)
	p.finishMessage(w)
}
