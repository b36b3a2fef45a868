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
