package stream

import (
	"slices"
	"strconv"

	"gamed/internal/store/state"
	"gamed/internal/wire"
)

// Change receives the updates to the sections in which a stream is stored in an entity's state. state.Change implements it.
type Change interface {
	Put(name string, value []byte)
	Delete(name string)
}

// Push appends a frame and records it in c. It also deletes the frames that the history evicts to make room.
func (s *Stream) Push(c Change, frame []byte) {
	first := s.First()
	s.Append(frame)
	if len(s.frames) > 0 {
		c.Put(pushSectionName(s.offset), frame)
	}
	for ; first < s.First() && first < s.offset; first++ {
		c.Delete(pushSectionName(first))
	}
	c.Put(state.OffsetSection, wire.AppendUint(nil, s.offset))
}

// Record adds the whole stream to a change.
func (s *Stream) Record(c Change) {
	if s.Offset() == 0 {
		return
	}
	c.Put(state.OffsetSection, wire.AppendUint(nil, s.offset))
	for i, f := range s.frames {
		c.Put(pushSectionName(s.First()+uint64(i)), f)
	}
}

// ClearHistory empties the history when no client can resume any more. The position stays.
func (s *Stream) ClearHistory(c Change) {
	for offset := s.First(); offset <= s.offset; offset++ {
		c.Delete(pushSectionName(offset))
	}
	s.frames = nil
	s.bytes = 0
}

// Skip advances the offset for a push that no client can get, and clears the history.
func (s *Stream) Skip(c Change) {
	s.ClearHistory(c)
	s.offset++
	c.Put(state.OffsetSection, wire.AppendUint(nil, s.offset))
}

// Trim drops the oldest pushes until the history has at most the given number of bytes.
func (s *Stream) Trim(c Change, bytes int) {
	for s.bytes > bytes {
		c.Delete(pushSectionName(s.First()))
		s.dropOldestFrame()
	}
}

// Load restores the stream from an entity's state. If a push is missing, the history begins after it.
func (s *Stream) Load(sections map[string][]byte) {
	c := wire.NewCursor(sections[state.OffsetSection])
	offset, _ := c.Uint()
	var frames [][]byte
	for at := offset; at > 0 && !MaxPushes.IsReached(len(frames)); at-- {
		f := sections[pushSectionName(at)]
		if f == nil {
			break
		}
		frames = append(frames, f)
	}

	slices.Reverse(frames)
	s.Restore(offset, frames)
}

func pushSectionName(offset uint64) string { return state.PushPrefix + strconv.FormatUint(offset, 10) }

// DetachPoint is the offset that a stream had when a client's gateway node was lost, or when the stream started from the store. If that
// client resumes from a later offset, it has received pushes that a power cut undid, and whose offsets newer pushes reuse. The zero value
// means that neither has happened.
type DetachPoint struct{ next, undone uint64 }

// Detach records that the reader gets no further push of s.
func (p *DetachPoint) Detach(s *Stream) { p.next = s.offset + 1 }

// IsDetached reports whether the reader has neither reattached nor resumed since [DetachPoint.Detach].
func (p *DetachPoint) IsDetached() bool { return p.next != 0 }

// Undone returns the last offset that [DetachPoint.IsUndone] has found to be undone, or 0.
func (p *DetachPoint) Undone() uint64 { return p.undone }

// Append appends the point to a record, as its last field.
func (p *DetachPoint) Append(b []byte) []byte {
	return wire.AppendUint(wire.AppendUint(b, p.next), p.undone)
}

// ReadDetachPoint reads what [DetachPoint.Append] has written. isPresent is false at the end of the record.
func ReadDetachPoint(c *wire.Cursor) (p DetachPoint, isPresent bool) {
	p.next, isPresent = c.Uint()
	p.undone, _ = c.Uint()
	return p, isPresent
}

// Reattach reports whether a reader that has stayed connected, and is at offset seen, can continue. If not, it has to resume.
func (p *DetachPoint) Reattach(seen uint64) bool {
	if seen < p.next {
		p.next = 0
	}
	return p.next == 0
}

// IsUndone reports whether a reader that resumes at offset seen has pushes that a power cut undid. The client may miss WELCOME and resume
// again, so repeated calls with the same seen return the same result.
func (p *DetachPoint) IsUndone(seen uint64) bool {
	if p.next != 0 && seen >= p.next {
		p.undone = seen
	}
	p.next = 0
	return seen != 0 && seen == p.undone
}
