package room

import (
	"time"

	"gamed/internal/entity/monitor"
	"gamed/internal/entity/part"
	"gamed/internal/envelope"
	"gamed/internal/shard"
	"gamed/internal/state"
)

// there reports whether the room exists for its watchers: it has members, state, timers or rounds.
func (h *Home) there() bool {
	return h.impl != nil && (h.members.Len() > 0 || h.kept || h.timers.Len() > 0 || len(h.rounds) > 0)
}

// monitors returns the set of monitors, and makes it at the first use.
func (h *Home) monitors() *monitor.Set {
	if h.mon == nil {
		h.mon = &monitor.Set{}
	}
	return h.mon
}

// watched answers an entity that watches the room.
func (h *Home) watched(w *shard.Worker, e *envelope.Envelope) {
	life, down := uint64(0), part.DownReason("")
	if h.there() && e.Flags&envelope.FlagLeft == 0 {
		life = h.monitors().Life(&h.l.change)
	}
	if h.q.Left(w.Now()) > 0 {
		down = part.DownQuarantined
	}
	if a, ok := h.monitors().Watched(w.Now(), e, life, down); ok {
		h.o.Route(&a)
	}
}

// ended tells the room's watchers that it has ended.
func (h *Home) ended(why part.DownReason) {
	if h.mon.Lives() {
		h.mon.Ended(&h.l.change, h.mon.Life(&h.l.change), why, h.o.Route)
	}
}

// tellDown tells the room which watched entities, nodes and workers are down. If the handler fails, it is told again later.
func (h *Home) tellDown(w *shard.Worker) {
	for {
		scope, d, ok := h.mon.Due(&h.l.change, w.Now())
		if !ok {
			return
		}
		done := h.invoke(w, func(c *part.Context) {
			if r, ok := h.impl.(part.Downed); ok {
				r.Down(c, d)
			}
		})
		if !done && h.impl != nil {
			h.mon.Again(&h.l.change, scope, d, w.Now().Add(max(retryEvery, h.q.Left(w.Now()))))
		}
	}
}

// quarantined tells the room's watchers that it is in quarantine.
func (h *Home) quarantined() {
	if h.mon.Lives() {
		h.mon.Quarantined(h.mon.Life(&h.l.change), h.o.Route)
	}
}

// Banned implements shard.Entity.
func (h *Home) Banned(w *shard.Worker) {
	h.start()
	h.quarantined()
	h.finish(w)
}

// restoreMonitors loads what the room watches, and checks it against the present table.
func (h *Home) restoreMonitors(now time.Time, sections state.Sections) {
	var bad int
	if h.mon, bad = monitor.Load(now, sections); bad > 0 {
		h.d.Log.Error("monitors from the copy are damaged and lost", "key", h.key, "monitors", bad)
	}
	h.mon.Rebase(&h.l.change, h.d.Replica.Router.Table())
}
