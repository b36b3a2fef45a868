package room

import (
	"slices"

	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/internal/wire"
	"gamed/internal/wire/delta"
)

// A member whose connection is broken when the room closes cannot resume its stream. The room does not know who that is, because a dead
// socket looks open for a while. So each member's entity gets the final pushes, which end with the room's state, and replays them if its
// client resumes.
const (
	finalPushBytes  = 4 << 10  // limit for the last pushes; the very last one may use finalViewBytes
	finalViewBytes  = 32 << 10 // limit for a member's final state, and for the synchronized view
	maxFinalViewers = 256      // a larger room sends only pushes, and does not persist them for each member
)

// finalPushWriter builds each member's final pushes: the last broadcasts, and the state of a closing room. The game's state must still
// exist.
type finalPushWriter struct {
	room   *Entity
	pushes string // the end of the stream
	starts []int  // the start of each frame in pushes
}

func newFinalPushWriter(r *Entity) *finalPushWriter {
	frames := r.stream.Frames()
	for size := totalBytes(frames); size > finalViewBytes || size > finalPushBytes && len(frames) > 1; frames = frames[1:] {
		size -= len(frames[0])
	}

	f := &finalPushWriter{room: r, pushes: string(slices.Concat(frames...)), starts: []int{0}}
	for i, frame := range frames {
		f.starts = append(f.starts, f.starts[i]+len(frame))
	}
	return f
}

// framesFor returns the last pushes since a member's join, the push "state" if the room has a view, and the synchronized view.
func (f *finalPushWriter) framesFor(w *shard.Worker, m *member) string {
	r := f.room
	count := uint64(len(f.starts) - 1)
	pushes := f.pushes[f.starts[count-min(r.stream.Offset()-m.joinOffset, count)]:]
	if r.members.Len() > maxFinalViewers {
		return pushes
	}
	return pushes + string(f.state(w, m)) + string(f.synchronizedView(w, m))
}

func (f *finalPushWriter) state(w *shard.Worker, m *member) []byte {
	r := f.room
	if !r.game.Caps.HasView || r.mayPlayerPartAmendJoinAnswer() {
		return nil
	}

	var view part.Payload
	ok := r.RunReadOnly(w, r.game, part.OnView, func(c *part.Context) { view = r.game.Room.View(c, m.name) })
	if !ok || len(view) > finalViewBytes || wire.CheckPayload(view, 0) != nil {
		return nil
	}
	return wire.AppendPush(nil, r.topic, r.stream.Offset(), "state", view)
}

func (f *finalPushWriter) synchronizedView(w *shard.Worker, m *member) (frames []byte) {
	r := f.room
	var view []byte
	encode := func(c *part.Context) { view, _ = r.game.Room.AppendSync(nil, c, m.name) }
	if !r.views.isSynced || !r.RunReadOnly(w, r.game, part.OnView, encode) || len(view) > finalViewBytes {
		return nil
	}

	chunks, _ := r.local.differ.Diff(nil, &delta.View{Bytes: view, Version: delta.VersionOf(view)}) // sendDueViews has reported an error
	for _, chunk := range chunks {
		frames = wire.AppendPush(frames, r.topic, 0, delta.Event, chunk)
	}
	return frames
}
