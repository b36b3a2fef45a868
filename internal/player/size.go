package player

import (
	"time"

	"gamed/internal/store/state"
)

// A player's size is that of all its sections, whatever feature has written them, plus estimates for what is in no section.

// Estimates of memory that is in no section, in bytes.
const (
	playerBytes     = 3 << 10 // with session and socket
	membershipBytes = 1 << 10 // in the player, the room and the relay
	touchBytes      = 2 << 10 // an entity that a message of the player brings into memory
	requestBytes    = 512     // a request that waits for its reply, without its payload
)

// sectionMeter caches the size of a player's sections, without its history. The zero value has not measured yet.
type sectionMeter struct {
	bytes   uint32 // 0: a change was committed since the measurement
	pending uint32 // the length of the current message's change at the measurement; the calls of one socket read add to it
}

// commit is called with the change of each message, and empties it.
func (m *sectionMeter) commit(c *state.Change) {
	if !c.Empty() {
		m.bytes = 0
		c.Reset()
	}
}

// sectionBytes returns how much memory the player's sections take on a copy.
func (p *Entity) sectionBytes() int {
	m := &p.sections
	if pending := uint32(p.local.Change.Len()); m.bytes == 0 || m.pending != pending {
		inUse := p.local.Scratch // a handler may be running
		p.local.Scratch = p.local.meterScratch
		*m = sectionMeter{bytes: uint32(state.Measure(p.putSectionsExceptHistory)), pending: pending}
		p.local.meterScratch = p.local.Scratch
		p.local.Scratch = inUse
	}
	return int(m.bytes) + p.historyBytes()
}

// heldBytes returns approximately how much memory a node holds for the player.
func (p *Entity) heldBytes(now time.Time) int {
	bytes := playerBytes + p.sectionBytes() + p.bytesInOtherEntities(now) + p.bytesInRecentTopics(now)
	for _, pt := range p.parts {
		bytes += pt.LiveBytes()
	}
	for _, q := range p.Requests() {
		bytes += requestBytes + len(q.Payload)
	}
	return bytes
}

// bytesInRecentTopics returns the charge for the rooms that the player has left or tried to join. They stay in memory for a while.
func (p *Entity) bytesInRecentTopics(now time.Time) (bytes int) {
	for _, recent := range p.recentTopics {
		if recent.expiresAt.After(now) {
			bytes += membershipBytes
		}
	}
	return bytes
}

// historyBytes returns the part of heldBytes that is cached replies and pushes.
func (p *Entity) historyBytes() int {
	bytes := p.ownStream.Bytes() + state.SectionOverhead*len(p.ownStream.Frames())
	if s := p.session; s != nil {
		bytes += int(s.replies.usedBytes()) + (state.SectionOverhead-recordHeaderSize)*int(s.replies.count)
	}
	return bytes
}
