package room

import (
	"time"

	"gamed/internal/part"
	"gamed/internal/store/state"
	"gamed/internal/wire"
)

// incarnation tracks the number that identifies one lifetime of a room. The entity may outlive several such lifetimes of its topic.
type incarnation struct {
	current part.Incarnation // 0 if no room exists
	last    part.Incarnation
}

func (i *incarnation) begin(now time.Time, c *state.Change) {
	i.last = max(i.last+1, part.Incarnation(now.UnixMicro()))
	i.current = i.last
	i.record(c)
}

func (i *incarnation) end(c *state.Change) {
	if i.current != 0 {
		i.current = 0
		c.Delete(state.RoomIncarnationSection)
	}
}

func (i *incarnation) record(c *state.Change) {
	if i.current > part.LegacyIncarnation {
		c.Put(state.RoomIncarnationSection, wire.AppendUint(nil, uint64(i.current)))
	}
}

func (i *incarnation) load(sections state.Sections) {
	cursor := wire.NewCursor(sections[state.RoomIncarnationSection])
	stored, isStored := cursor.Uint()
	i.current = part.Incarnation(stored)
	hasTimers := len(sections[state.TimersSection]) > 0 || hasStoredCountdowns(sections[state.ClockSection])
	if exists := sections[state.RoomPartSection] != nil || sections.HasPrefix(state.MemberPrefix) || hasTimers; exists && !isStored {
		i.current = part.LegacyIncarnation
	}
	i.last = i.current
}
