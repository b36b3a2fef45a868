package player

import (
	"gamed/internal/entity"
	"gamed/internal/entity/membership"
	"gamed/internal/part"
	"gamed/internal/player/roomchecks"
	"gamed/internal/shard"
)

var _ roomchecks.Host = host{}

func (p *Entity) ensureRoomChecks() *roomchecks.Checker {
	if p.roomChecks == nil {
		p.roomChecks = roomchecks.New(host{p})
	}
	return p.roomChecks
}

func (h host) HasSession() bool { return h.player.session != nil }

func (h host) MayHaveOutlivedRoom(pt *entity.Part) bool { return h.player.mayHaveOutlivedRoom(pt) }

func (h host) AwaitsLastMessage(pt *entity.Part, reply *membership.Standing) bool {
	return h.player.awaitsLastMessage(pt, reply)
}

func (h host) BindToRoom(w *shard.Worker, pt *entity.Part, room part.Incarnation) {
	h.player.bindToRoom(w, pt, room)
}

func (h host) EndPart(w *shard.Worker, pt *entity.Part) { h.player.endPart(w, pt) }

func (h host) CachedStanding(topic string) *entity.Standing {
	return h.player.deps.Standings.Latest(topic)
}

func (h host) StandingOfReply(w *shard.Worker, reply *membership.Standing) *entity.Standing {
	return h.player.standingOfReply(w, reply)
}
