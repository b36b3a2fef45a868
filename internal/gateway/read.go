package gateway

import (
	"slices"
	"sync"

	"gamed/internal/envelope"
	"gamed/internal/wire"
)

// clientRead is one read from a client's socket, cut into frames.
type clientRead struct {
	data   []byte // read-only: it may be the listener's buffer
	frames []clientFrame
}

// clientFrame is the place of a frame in clientRead.data, including its length prefix.
type clientFrame struct {
	start, end uint32
	ref        uint64 // 0 unless the frame is a call that gets a reply
}

var clientReads = sync.Pool{New: func() any { return new(clientRead) }}

// cutRead cuts data into frames without copying it. Call release when the frames have been sent.
func cutRead(data []byte) *clientRead {
	r := clientReads.Get().(*clientRead)
	frames := r.frames[:0]
	for frame, rest := envelope.CutFrame(data); frame != nil; frame, rest = envelope.CutFrame(rest) {
		end := len(data) - len(rest)
		ref, _ := wire.Ref(frame[wire.LengthSize:], wire.KindCall)
		frames = append(frames, clientFrame{start: uint32(end - len(frame)), end: uint32(end), ref: ref})
	}

	r.data = data
	r.frames = frames
	return r
}

func (r *clientRead) release() {
	r.data = nil
	clientReads.Put(r)
}

func (r *clientRead) bytesOf(f clientFrame) []byte { return r.data[f.start:f.end] }

// dropCalls removes the calls with these refs. It copies the other frames.
func (r *clientRead) dropCalls(refs []uint64) {
	r.frames = slices.DeleteFunc(r.frames, func(f clientFrame) bool { return slices.Contains(refs, f.ref) })
	kept := make([]byte, 0, len(r.data))
	for i, f := range r.frames {
		r.frames[i].start = uint32(len(kept))
		kept = append(kept, r.bytesOf(f)...)
		r.frames[i].end = uint32(len(kept))
	}
	r.data = kept
}
