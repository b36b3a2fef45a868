package room

import (
	"gamed/internal/entity"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/internal/wire"
)

// rewritePushesForReplay lets the game rewrite pushes that are replayed. frames are those after afterOffset. Example: a quiz replays an old
// question with the time that is left now. The history keeps the pushes as they were.
//
// The caller must call settlePendingInputs before it reads the frames. Otherwise the pushes of pending casts would be sent during this
// call, and advance the stream past the frames.
func (r *Entity) rewritePushesForReplay(w *shard.Worker, frames [][]byte, afterOffset uint64) [][]byte {
	if len(frames) == 0 || r.QuarantineRefusal(w) != nil {
		return frames
	}

	r.Begin(w, r.game)
	out := make([][]byte, 0, len(frames))
	if r.Run(w, r.game, part.Handler{Kind: part.OnReplay}, func(c *part.Context) {
		for i, f := range frames {
			p, ok := wire.ParsePush(f[wire.LengthSize:])
			if !ok {
				out = append(out, f)
				continue
			}
			offset := afterOffset + uint64(i) + 1
			payload := r.game.Room.OnReplay(c, offset, string(p.Event), part.Payload(p.Payload))
			if wire.CheckPayload(payload, len(r.topic)+len(p.Event)) != nil {
				payload = p.Payload
			}
			out = append(out, wire.AppendPush(nil, r.topic, offset, string(p.Event), entity.ToMsgpack(payload)))
		}
	}) != nil {
		return frames
	}

	r.entries.Undo() // Replay changes nothing
	return out
}
