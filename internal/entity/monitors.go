package entity

import (
	"gamed/internal/entity/monitor"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard"
)

// EnsureMonitors returns the set of monitors, and creates it at the first use. Most entities never need one.
func (r *Runtime) EnsureMonitors() *monitor.Set {
	if r.Monitors == nil {
		r.Monitors = &monitor.Set{}
	}
	return r.Monitors
}

// answerWatchProbe replies to an entity that watches this one.
func (r *Runtime) answerWatchProbe(w *shard.Worker, m *monitor.Watch) {
	var down part.DownReason
	if r.Quarantine.Remaining(w.Now()) > 0 {
		down = part.DownQuarantined
	}
	life := r.host.Life(!m.IsOver)
	if answer, ok := r.EnsureMonitors().HandleWatch(w.Now(), m, life, down); ok {
		r.Outbox.Route(envelope.Pack(m.Watcher, &answer))
	}
}

// ReportEnd tells the watchers that the entity's current incarnation has ended.
func (r *Runtime) ReportEnd(why part.DownReason) {
	if life := r.host.Life(false); life != 0 {
		r.Monitors.ReportEnd(&r.local.Change, life, why, r.Outbox.Route)
	}
}

// ReportQuarantine tells the watchers that the entity is in quarantine.
func (r *Runtime) ReportQuarantine() { r.Monitors.ReportQuarantine(r.host.Life(false), r.Outbox.Route) }

// runDueDownHandlers tells the parts which watched entities, nodes and workers are down. If a handler fails, it is retried later.
func (r *Runtime) runDueDownHandlers(w *shard.Worker) {
	for {
		r.CloseIfAsked(w)
		scope, d, ok := r.Monitors.TakeDue(&r.local.Change, w.Now())
		if !ok {
			return
		}

		p := r.PartOf(scope)
		switch r.invoke(w, p, part.Handler{Kind: part.OnDown}, func(c *part.Context) { p.Impl().OnDown(c, d) }) {
		case resultFailed, resultUndone, resultHeld:
			r.Monitors.Requeue(&r.local.Change, scope, d, r.nextHandlerRetryTime(w))
		case resultUnknown:
			r.Monitors.Requeue(&r.local.Change, scope, d, w.Now().Add(upgradeRetryDelay))
		case resultDone:
		}
	}
}
