package player

import (
	"strings"

	"gamed/internal/base/sched"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/internal/store/state"
	"gamed/protocol"
)

// OnlyAwaitsClient reports whether a stored player has a session, and no room needs it in memory. A contestant is needed: a room's tallies
// and queries reach only players in memory.
func OnlyAwaitsClient(s state.Sections, games map[string]*part.Game) bool {
	if !HasSession(s) || s.HasPrefix(state.TallyPrefix) || IsNeededByRoom(s, games) {
		return false
	}

	for section := range sched.Range(s) {
		topic, isPart := strings.CutPrefix(section, state.PlayerPartPrefix)
		name, id, _ := protocol.SplitTopic(topic)
		if g := games[name]; isPart && g != nil && g.TopicExists(id) && g.PlayerCapabilities(id).FollowsRoom {
			return false
		}
	}
	return true
}

// StoredBytes estimates how much memory a stored entity takes once it is loaded. For a player that includes the rooms of its session.
func StoredBytes(s state.Sections) int {
	bytes := playerBytes + s.Footprint()
	if session, _, ok := parseSession(s[state.SessionSection]); ok {
		bytes += (membershipBytes + touchBytes) * len(session.topics)
	}
	return bytes
}

// ExpireSession ends a session whose time has passed while it was only in the store.
func (p *Entity) ExpireSession(w *shard.Worker) {
	if p.session == nil {
		return
	}

	p.beginMessage()
	p.session.conn = 0
	p.endSession(w, part.DownEnded)
	p.finishMessage(w)
}
