// Package stream numbers the pushes of a topic and buffers the latest ones, so that a reconnecting client can replay what it missed.
//
//	s.Push(change, frame)                 // frame carries the number s.Offset()+1
//	frames, missed := s.Since(seen)       // the client has everything up to seen; missed: the history does not reach so far
//
// A [Stream] is a pure structure for one goroutine. It never copies frames, so neither the caller nor a reader may change them.
package stream

import "gamed/internal/base/knob"

// MaxBytes limits the size of a history.
const MaxBytes = 64 << 10

// MaxPushes limits the length of a history.
var MaxPushes = knob.New("stream: pushes in the history", 64, 4)

// Stream numbers pushes from 1, and keeps the last ones as whole frames. The zero value is a new stream.
//
// Invariants:
//   - An offset names one push, as far as any client can see. The entity calls [Stream.Jump] when that is in doubt. So a client's offset
//     is all the evidence of a gap. A stream that the store has lost cannot jump, but its readers have lost their memberships with it.
//   - frames are the pushes from First() to offset, with consecutive offsets. Only Jump and Skip leave offsets out, and both clear frames.
//   - bytes is the size of frames, and at most MaxBytes.
type Stream struct {
	offset uint64
	frames [][]byte // oldest first
	bytes  int
}

// Offset returns the position: the number of the last push, or 0 before the first.
func (s *Stream) Offset() uint64 { return s.offset }

// Bytes returns the size of the history.
func (s *Stream) Bytes() int { return s.bytes }

// First returns the number of the oldest push in the history, or Offset()+1 if the history is empty.
func (s *Stream) First() uint64 { return s.offset + 1 - uint64(len(s.frames)) }

// Frames returns the pushes in the history, oldest first. The result is valid until the next Append or Restore.
func (s *Stream) Frames() [][]byte { return s.frames }

// Restore sets the position and the history. frames are the last pushes, oldest first. The stream owns them from now on. If there are too
// many, it keeps the last ones.
func (s *Stream) Restore(offset uint64, frames [][]byte) {
	*s = Stream{offset: offset, frames: frames}
	for _, f := range frames {
		s.bytes += len(f)
	}
	for uint64(len(s.frames)) > min(offset, uint64(MaxPushes.Value())) || s.bytes > MaxBytes {
		s.dropOldestFrame()
	}
}

// Append adds a frame, which must carry the number Offset()+1. The stream owns the frame from now on. A frame longer than MaxBytes is
// counted, but not kept.
func (s *Stream) Append(frame []byte) {
	s.offset++
	for len(s.frames) > 0 && (MaxPushes.IsReached(len(s.frames)) || s.bytes+len(frame) > MaxBytes) {
		s.dropOldestFrame()
	}
	if len(frame) > MaxBytes {
		return
	}
	s.bytes += len(frame)
	s.frames = append(s.frames, frame)
}

func (s *Stream) dropOldestFrame() {
	s.bytes -= len(s.frames[0])
	s.frames[0] = nil
	s.frames = s.frames[1:]
}

// Since returns the frames after position seen, oldest first. They are valid until the next Append or Restore. missed is true if the
// history does not reach so far back, or if the stream has never been at seen.
func (s *Stream) Since(seen uint64) (frames [][]byte, missed bool) {
	if seen > s.offset {
		return nil, true
	}
	n := s.offset - seen
	if n > uint64(len(s.frames)) {
		return nil, true
	}
	return s.frames[len(s.frames)-int(n):], false
}
