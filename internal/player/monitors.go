package player

import (
	"time"

	"github.com/cespare/xxhash/v2"

	"gamed/internal/entity/monitor"
	"gamed/internal/entity/part"
	"gamed/internal/envelope"
	"gamed/internal/shard"
	"gamed/internal/state"
)

// life returns the number by which watchers know the session. It does not reveal the session's id. 0: there is no session.
func (p *Entity) life() uint64 {
	if p.s == nil {
		return 0
	}
	return max(xxhash.Sum64String(p.s.id), 1)
}

// monitors returns the set of monitors, and makes it at the first use. Most players never need one.
func (p *Entity) monitors() *monitor.Set {
	if p.mon == nil {
		p.mon = &monitor.Set{}
	}
	return p.mon
}

// watched answers an entity that watches the player.
func (p *Entity) watched(w *shard.Worker, e *envelope.Envelope) {
	down := part.DownReason("")
	if p.q.Left(w.Now()) > 0 {
		down = part.DownQuarantined
	}
	if a, ok := p.monitors().Watched(w.Now(), e, p.life(), down); ok {
		p.o.Route(&a)
	}
}

// tellDown tells the game parts which watched entities, nodes and workers are down. If a handler fails, it is told again later.
func (p *Entity) tellDown(w *shard.Worker) {
	for {
		scope, d, ok := p.mon.Due(&p.l.change, w.Now())
		if !ok {
			return
		}
		pt := p.partOf(scope)
		if pt == nil {
			continue
		}
		done := p.invoke(w, pt, func(c *part.Context) {
			if h, ok := pt.impl.(part.Downed); ok {
				h.Down(c, d)
			}
		})
		if !done {
			p.mon.Again(&p.l.change, scope, d, w.Now().Add(max(retryEvery, p.q.Left(w.Now()))))
		}
	}
}

// Banned implements shard.Entity.
func (p *Entity) Banned(w *shard.Worker) {
	p.start()
	p.mon.Quarantined(p.life(), p.o.Route)
	p.finish(w)
}

// restoreMonitors loads what the player watches, and checks it against the present table.
func (p *Entity) restoreMonitors(now time.Time, sections state.Sections) {
	var bad int
	if p.mon, bad = monitor.Load(now, sections); bad > 0 {
		p.d.Log.Error("monitors from the copy are damaged and lost", "key", p.key, "monitors", bad)
	}
	p.mon.Rebase(&p.l.change, p.d.Replica.Router.Table())
}
