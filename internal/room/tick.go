package room

import (
	"bytes"
	"time"

	"gamed/internal/entity/part"
	"gamed/internal/shard"
	"gamed/internal/shard/actor"
)

// A room that ticks 20 times a second would send its state to the copies 20 times a second, and each push would wait for them. But nobody has
// been promised the result of a tick or of a cast. So these changes stay in the room's snapshot, to which a failed handler returns. The copies
// get the snapshot after commitEvery, or with the next change that somebody relies on.

// commitEvery is how much of a ticking room's past is lost when the room gets another owner.
const commitEvery = time.Second

// tick runs the game's tick and sets the next one. Ticks that a busy node has missed are left out.
func (h *Home) tick(w *shard.Worker, t actor.Timer) {
	h.timers.Repeat(t, w.Now())
	r, ok := h.impl.(part.Ticker)
	if !ok || h.q.Left(w.Now()) > 0 || h.o.Full() || h.post.Full() {
		return
	}
	c := h.begin(w, nil, nil)
	if h.run(w, func() { r.Tick(c); c.Changed() }) != nil {
		return
	}
	out := c.Outcome()
	if h.counts(out) {
		h.commit(out)
	} else {
		h.commitLater(w.Now())
	}
	h.effects(w, out.Effects)
}

// counts reports whether a handler did more than change the state and send pushes outside the stream. Example: a tick pays the winner. If the
// copies had the payment without the state, the next owner would pay again.
func (h *Home) counts(out *part.Outcome) bool {
	for i := range out.Effects {
		if out.Effects[i].Kind != part.EffectAnnounce {
			return true
		}
	}
	return out.Durable || h.entries.Edited()
}

// commitLater keeps the state that the handler left behind, without sending it to the copies.
func (h *Home) commitLater(now time.Time) {
	if bytes.Equal(h.snapshot, h.l.snap) {
		return
	}
	h.snapshot, h.kept = append(h.snapshot[:0], h.l.snap...), true
	if h.commitAt.IsZero() {
		h.commitAt = now.Add(commitEvery)
	}
}

// commit adds what a handler changed to the change for the copies.
func (h *Home) commit(out *part.Outcome) {
	if out.Changed {
		h.snapshot, h.kept = append(h.snapshot[:0], h.l.snap...), true
	}
	if out.Changed || !h.commitAt.IsZero() && h.counts(out) {
		h.recordSnapshot()
	}
	h.entries.Commit(&h.l.change)
	if out.Durable {
		h.o.Durable()
	}
}

func (h *Home) recordSnapshot() {
	h.l.change.Put(gameSection, h.snapshot)
	h.commitAt = time.Time{}
}
