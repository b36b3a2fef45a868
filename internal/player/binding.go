package player

import (
	"strings"
	"time"

	"gamed/internal/entity"
	"gamed/internal/entity/membership"
	"gamed/internal/part"
	"gamed/internal/sched"
	"gamed/internal/shard"
	"gamed/internal/state"
	"gamed/protocol"
)

// A player part is bound to one incarnation of its room, which is one lifetime of the room until it closes. The part gets published state
// and queries only from that incarnation, and adds only to that incarnation's tallies.

var stillEnding = part.Failed(protocol.CodeBusy, time.Second, "your part of an earlier room with this id is still closing")

func (p *Entity) incarnationOf(topic string) part.Incarnation {
	if pt := p.findPart(topic); pt != nil {
		return pt.Incarnation
	}
	return 0
}

// bindToRoom handles the room's report of its incarnation, which is 0 if the room is closed. A part that ends with its room, and is bound
// to an earlier incarnation, is closed first. bindToRoom returns false until that is finished.
func (p *Entity) bindToRoom(w *shard.Worker, pt *entity.Part, room part.Incarnation) bool {
	if pt.Incarnation == room {
		return true
	}
	if pt.EndsWithRoom && pt.Incarnation != 0 && !p.endPart(w, pt) {
		return false
	}
	p.setBinding(pt, room)
	return true
}

// awaitsLastMessage reports whether a part would end while its room may still be delivering to it.
func (p *Entity) awaitsLastMessage(pt *entity.Part, reply *membership.Notice) bool {
	isRoomGone := reply.Room == 0 || pt.Incarnation != 0 && pt.Incarnation != reply.Room
	return reply.IsDelivering && isRoomGone && p.mayHaveOutlivedRoom(pt)
}

// joinRoom is bindToRoom for a room that has already made the player a member. It cannot wait, so it binds the part even if the part has
// not finished closing.
func (p *Entity) joinRoom(w *shard.Worker, pt *entity.Part, room part.Incarnation) {
	isLateReply := room < pt.Incarnation && p.session.isMemberOf(pt.Topic)
	if !isLateReply && !p.bindToRoom(w, pt, room) {
		p.setBinding(pt, room)
	}
}

// endPart closes a part whose room is gone, and reports whether it is deleted. A node that is cut off cannot know that a room is gone.
func (p *Entity) endPart(w *shard.Worker, pt *entity.Part) (isDeleted bool) {
	if p.isPartInUse(pt) && !p.deps.Replica.Router.Table().IsCutOff {
		p.ClosePart(w, pt)
	}
	return !p.isPartInUse(pt)
}

func (p *Entity) setBinding(pt *entity.Part, room part.Incarnation) {
	p.deleteContributions(func(total *tallyContribution) bool {
		isOfThisRoom := room != 0 && strings.HasSuffix(total.round, room.Qualify(""))
		return total.topic == pt.Topic && !isOfThisRoom
	})
	p.setBindingStored(pt, false)
	pt.Incarnation = room
	pt.Standing = nil
	pt.PushedStanding = nil
	p.storeBinding(pt)
}

// bindAtFirstUse is called before a part without a stored binding commits. A part without state may still be bound to a room that closed
// long ago. That binding is cleared, because the end of that room must not delete the new state.
func (p *Entity) bindAtFirstUse(pt *entity.Part) {
	isCurrent := p.local.hasCaughtUp || p.session.isMemberOf(pt.Topic)
	if pt.EndsWithRoom && !isCurrent && !p.isPartInUse(pt) {
		pt.Incarnation = 0
		p.roomChecks.enqueue(pt.Topic)
	}
	p.setBindingStored(pt, true)
}

// mayHaveOutlivedRoom reports whether a part ends with its room, but would not learn of the room's end because the player is no member.
func (p *Entity) mayHaveOutlivedRoom(pt *entity.Part) bool {
	return pt.EndsWithRoom && p.isPartInUse(pt) && !p.session.isMemberOf(pt.Topic)
}

// storeBinding persists the binding of a part that is in use, and deletes that of any other. pt may be nil.
func (p *Entity) storeBinding(pt *entity.Part) {
	if pt != nil {
		p.setBindingStored(pt, p.isPartInUse(pt) || p.session.isMemberOf(pt.Topic))
	}
}

// setBindingStored stores or deletes a part's binding to its room. A binding that Restore would assume anyway is not stored.
func (p *Entity) setBindingStored(pt *entity.Part, isStored bool) {
	needsSection := pt.Incarnation > part.LegacyIncarnation || pt.Incarnation == 0 && pt.Game().Room != nil
	switch {
	case isStored && needsSection && !pt.IsBindingStored:
		pt.IsBindingStored = true
		recordBinding(&p.local.Change, pt)
	case !isStored && pt.IsBindingStored:
		pt.IsBindingStored = false
		p.local.Change.Delete(state.RoomOfPartPrefix + pt.Topic)
	}
}

func recordBinding(c *state.Change, pt *entity.Part) {
	if pt.IsBindingStored {
		c.Put(state.RoomOfPartPrefix+pt.Topic, protocol.AppendUint(nil, uint64(pt.Incarnation)))
	}
}

func (p *Entity) loadBindings(sections state.Sections) {
	for name := range sched.Range(sections) {
		if topic, ok := strings.CutPrefix(name, state.RoomOfPartPrefix); ok {
			p.PartOf(topic) // it may have timers, and no state
		}
	}

	for _, pt := range p.parts {
		pt.Incarnation = part.LegacyIncarnation
		if section := sections[state.RoomOfPartPrefix+pt.Topic]; section != nil {
			pt.Incarnation = part.Incarnation(parseUint(section))
			pt.IsBindingStored = true
		}
	}
}
