package room

import (
	"gamed/internal/entity"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/protocol"
)

// renewed lets the game rewrite pushes that are sent again. frames are those after offset from. Example: a quiz sends an old question
// again with the time that is left now. The history keeps the pushes as they were.
func (h *Entity) renewed(w *shard.Worker, frames [][]byte, from uint64) [][]byte {
	if len(frames) == 0 || h.Quarantined(w) != nil {
		return frames
	}

	h.Begin(w, h.game)
	r, ok := h.game.Impl.(part.Replayer)
	if !ok {
		return frames
	}

	out := make([][]byte, 0, len(frames))
	if h.Run(w, h.game, func(c *part.Context) {
		for i, f := range frames {
			p, ok := protocol.ParsePush(f[protocol.LengthSize:])
			if !ok {
				out = append(out, f)
				continue
			}
			offset := from + uint64(i) + 1
			now := r.Replay(c, offset, string(p.Event), part.Payload(p.Payload))
			if protocol.CheckPayload(now, len(h.topic)+len(p.Event)) != nil {
				now = p.Payload
			}
			out = append(out, protocol.AppendPush(nil, h.topic, offset, string(p.Event), entity.Plain(now)))
		}
	}) != nil {
		return frames
	}

	h.entries.Undo() // Replay changes nothing
	return out
}
