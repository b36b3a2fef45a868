package player

import (
	"strings"
	"time"

	"github.com/cespare/xxhash/v2"

	"gamed/internal/base/sched"
	"gamed/internal/entity"
	"gamed/internal/entity/membership"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/internal/store/state"
	"gamed/internal/wire"
	"gamed/protocol"
)

// A player part is bound to one incarnation of its room. The part gets standings and queries only from that incarnation. What it adds to
// tallies also goes only to that incarnation.

var stillEnding = part.Failed(protocol.CodeBusy, time.Second, "your part of an earlier room with this id is still closing")

func (p *Entity) incarnationOf(topic string) part.Incarnation {
	if pt := p.findPart(topic); pt != nil {
		return pt.Incarnation
	}
	return 0
}

// bindToRoom binds pt to the incarnation that the room has reported; 0: the room is closed. If pt ends with its room and is bound to an
// earlier incarnation, it is closed first. bindToRoom returns false until that is finished.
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

// awaitsLastMessage reports whether pt is due to be closed because its room has closed, while a Deliver message from that room may still be
// on its way to the player.
func (p *Entity) awaitsLastMessage(pt *entity.Part, reply *membership.Standing) bool {
	isRoomGone := reply.Room == 0 || pt.Incarnation != 0 && pt.Incarnation != reply.Room
	return reply.IsDelivering && isRoomGone && p.mayHaveOutlivedRoom(pt)
}

// joinRoom is bindToRoom for a room that has already made the player a member. The join cannot wait, so pt is bound to the room's new
// incarnation even if pt has not finished closing for the old one.
func (p *Entity) joinRoom(w *shard.Worker, pt *entity.Part, room part.Incarnation) {
	isLateReply := room < pt.Incarnation && p.session.isMemberOf(pt.Topic)
	if !isLateReply && !p.bindToRoom(w, pt, room) {
		p.setBinding(pt, room)
	}
}

// endPart closes pt, the part for a room that is gone, and reports whether it is deleted. A node that cannot reach the majority closes
// nothing, because it cannot know that the room is gone.
func (p *Entity) endPart(w *shard.Worker, pt *entity.Part) (isDeleted bool) {
	if p.isPartInUse(pt) && !p.deps.Replica.Router.Table().IsCutOff {
		p.ClosePart(w, pt)
	}
	return !p.isPartInUse(pt)
}

func (p *Entity) setBinding(pt *entity.Part, room part.Incarnation) {
	p.local.Recorder.Rebind(&p.contributions, pt.Topic, room)
	p.setBindingStored(pt, false)
	pt.Incarnation = room
	pt.Standing = nil
	pt.IsSettled = false
	pt.SettledDigest = 0
	pt.PushedStanding = nil
	p.local.Subscribers.Invalidate(pt.Topic)
	p.storeBinding(pt)
}

// bindAtFirstUse is called before pt commits a change, if it is not yet stored which incarnation of its room pt belongs to. While pt has no
// state, it may still be bound to a room that closed long ago. That binding is cleared, because the end of that room must not delete the
// new state.
func (p *Entity) bindAtFirstUse(pt *entity.Part) {
	isCurrent := p.local.partServices.origin == afterParking || p.session.isMemberOf(pt.Topic)
	if pt.EndsWithRoom && !isCurrent && !p.isPartInUse(pt) {
		pt.Incarnation = 0
		p.roomChecks.Enqueue(pt.Topic)
	}
	p.setBindingStored(pt, true)
}

// mayHaveOutlivedRoom reports whether pt must be closed when its room closes, but would not learn of that because the player is not a
// member.
func (p *Entity) mayHaveOutlivedRoom(pt *entity.Part) bool {
	return pt.EndsWithRoom && p.isPartInUse(pt) && !p.session.isMemberOf(pt.Topic)
}

// storeBinding persists which incarnation of its room pt belongs to, if pt has state or a timer, or the player is a member. Otherwise it
// deletes the stored value. pt may be nil.
func (p *Entity) storeBinding(pt *entity.Part) {
	if pt != nil {
		p.setBindingStored(pt, p.isPartInUse(pt) || p.session.isMemberOf(pt.Topic))
	}
}

// setBindingStored stores or deletes the section that says which incarnation of its room pt belongs to. A value that Restore would assume
// anyway is not stored.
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

// storeSettlement persists whether pt has settled, so that a start from the store can tell a finished show from a running one. It stores a
// digest of the part's state, because 0.5.0 may play the next show without rewriting the section.
func (p *Entity) storeSettlement(pt *entity.Part) {
	var digest uint64
	if pt.IsSettled {
		digest = xxhash.Sum64(pt.Snapshot)
	}
	if digest != pt.SettledDigest {
		pt.SettledDigest = digest
		recordBinding(&p.local.Change, pt)
	}
}

func recordBinding(c *state.Change, pt *entity.Part) {
	if !pt.IsBindingStored {
		return
	}

	section := wire.AppendUint(nil, uint64(pt.Incarnation))
	if pt.SettledDigest != 0 {
		section = wire.AppendUint(section, pt.SettledDigest)
	}
	c.Put(state.RoomOfPartPrefix+pt.Topic, section)
}

func parseBinding(section []byte) (room part.Incarnation, settledDigest uint64) {
	c := wire.NewCursor(section)
	incarnation, _ := c.Uint()
	settledDigest, _ = c.Uint()
	return part.Incarnation(incarnation), settledDigest
}

// SettledTopics returns the topics in which a stored player's part has settled, and has not changed since.
func SettledTopics(s state.Sections) (topics []string) {
	for name, section := range sched.Range(s) {
		topic, isBinding := strings.CutPrefix(name, state.RoomOfPartPrefix)
		if !isBinding {
			continue
		}
		if _, digest := parseBinding(section); digest == xxhash.Sum64(s[state.PlayerPartPrefix+topic]) {
			topics = append(topics, topic)
		}
	}
	return topics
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
			pt.Incarnation, pt.SettledDigest = parseBinding(section)
			pt.IsBindingStored = true
		}
	}
}

// HasPartThatEnds reports whether a stored player has a part that must be deleted when its room closes.
func HasPartThatEnds(s state.Sections, games map[string]*part.Game) bool {
	for section := range sched.Range(s) {
		topic, isPart := strings.CutPrefix(section, state.PlayerPartPrefix)
		name, id, _ := protocol.SplitTopic(topic)
		if g := games[name]; isPart && g != nil && g.EndsWithRoom(id) {
			return true
		}
	}
	return false
}
