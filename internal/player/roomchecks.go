package player

import (
	"gamed/internal/entity"
	"gamed/internal/entity/membership"
	"gamed/internal/part"
	"gamed/internal/player/roomchecks"
	"gamed/internal/shard"
)

func (p *Entity) ensureRoomChecks() *roomchecks.Checker {
	if p.roomChecks == nil {
		p.roomChecks = roomchecks.New(roomVisitor{follower{p}})
	}
	return p.roomChecks
}

func (h roomVisitor) HasSession() bool { return h.player.session != nil }

func (h roomVisitor) IsPartInUse(pt *entity.Part) bool { return h.player.isPartInUse(pt) }

func (h roomVisitor) MayHaveOutlivedRoom(pt *entity.Part) bool {
	return h.player.mayHaveOutlivedRoom(pt)
}

func (h roomVisitor) AwaitsLastMessage(pt *entity.Part, reply *membership.Standing) bool {
	return h.player.awaitsLastMessage(pt, reply)
}

func (h roomVisitor) BindToRoom(w *shard.Worker, pt *entity.Part, room part.Incarnation) {
	h.player.bindToRoom(w, pt, room)
}

func (h roomVisitor) EndPart(w *shard.Worker, pt *entity.Part) { h.player.endPart(w, pt) }

func (h roomVisitor) CachedStanding(topic string) *entity.Standing {
	return h.player.deps.Standings.Latest(topic)
}

func (h roomVisitor) StandingOfReply(w *shard.Worker, reply *membership.Standing) *entity.Standing {
	return h.player.standingOfReply(w, reply)
}
