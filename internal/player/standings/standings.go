// Package standings delivers the standings of rooms to player parts. A standing is the read-only state that a room publishes to them.
//
// A node decodes each standing once, in its [Cache]. Each worker's [Subscribers] then fans it out to the players that follow the room.
package standings

import (
	"slices"

	"gamed/internal/entity"
	"gamed/internal/part"
	"gamed/internal/shard"
)

// Player is a player whose parts receive standings.
type Player interface {
	Runtime() *entity.Runtime
	Parts() []*entity.Part
	// FindPart returns the player part of a topic, or nil.
	FindPart(topic string) *entity.Part
	IsMember(topic string) bool
	// BeginMessage and FinishMessage enclose a handler that runs outside of the player's own messages.
	BeginMessage()
	FinishMessage(w *shard.Worker)
}

// Follows reports whether pt should receive its room's standing. After the player has left the room, pt needs a timer, such as its expiry:
// only then does it stay in memory, and get restored after a restart.
func Follows(p Player, pt *entity.Part) bool {
	return p.IsMember(pt.Topic) || pt.Caps.FollowsRoom && p.Runtime().Timers.InScope(pt.Scope())
}

// NeedsMemory reports whether a part of the player [Follows] its room, and has not settled.
func NeedsMemory(p Player) bool {
	return slices.ContainsFunc(p.Parts(), func(pt *entity.Part) bool { return Follows(p, pt) && !pt.IsSettled })
}

// FollowedTopics returns the topics of the parts for which [Follows] is true.
func FollowedTopics(p Player) (topics []string) {
	for _, pt := range p.Parts() {
		if Follows(p, pt) {
			topics = append(topics, pt.Topic)
		}
	}
	return topics
}

// MustFetch reports whether pt follows a room that the player has left, and has no standing.
func MustFetch(p Player, pt *entity.Part) bool {
	isMissing := pt.HasStanding && pt.Standing == nil && pt.Incarnation != 0
	return isMissing && !p.IsMember(pt.Topic) && Follows(p, pt)
}

// IsMissing reports whether pt is bound to room, and has neither the standing with this number nor a later one. pt may be nil.
func IsMissing(pt *entity.Part, room part.Incarnation, number uint64) bool {
	isExpected := pt != nil && number != 0 && pt.Incarnation == room
	return isExpected && (pt.Standing == nil || pt.Standing.Number < number)
}

// Adopt calls [Set], and runs the part's hook if that succeeds.
func Adopt(w *shard.Worker, r *entity.Runtime, pt *entity.Part, standing *entity.Standing) {
	if Set(pt, standing) {
		r.Invoke(w, pt, part.Handler{Kind: part.OnStanding}, func(c *part.Context) { pt.Player.OnStanding(c) })
	}
}

// Set gives pt a standing. It returns false if the standing is nil, older than pt's, or from another incarnation of the room.
func Set(pt *entity.Part, standing *entity.Standing) bool {
	if standing == nil || standing.Room != pt.Incarnation {
		return false
	}
	if pt.Standing != nil && standing.Number < pt.Standing.Number {
		return false
	}
	pt.Standing = standing
	pt.IsSettled = false
	pt.SkipsPushes = false
	return true
}

// setQuietly gives pt a quiet standing that it [IsMissing]. It returns false unless pt has exactly the previous one. A part that has missed
// a standing, or has one that a power cut has undone, must run its hooks. So must a settled one, because they decide whether it stays so.
func setQuietly(pt *entity.Part, standing *entity.Standing) bool {
	hasPrevious := pt.Standing != nil && pt.Standing.Number == standing.QuietAfter
	if standing.QuietAfter == 0 || !hasPrevious || pt.IsSettled {
		return false
	}
	pt.SkipsPushes = !OwesPushes(pt)
	pt.Standing = standing
	return true
}

// OwesPushes reports whether pt has yet to derive the pushes for its standing.
func OwesPushes(pt *entity.Part) bool {
	isSkipped := pt.SkipsPushes && pt.PushedStanding != nil
	return pt.Standing != pt.PushedStanding && pt.Caps.DerivesPushes && !isSkipped
}
