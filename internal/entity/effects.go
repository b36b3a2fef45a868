package entity

import (
	"math"
	"time"

	"gamed/internal/base/retry"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/internal/shard/actor"
)

// Execute applies a handler's effects, in order.
func (r *Runtime) Execute(w *shard.Worker, p *Part, out *part.Outcome) {
	for i := range out.Effects {
		switch e := &out.Effects[i]; e.Kind { // the default case leaves the other kinds to the player or room
		case part.EffectTimer:
			r.Timers.Cancel(p.Scope(), e.Name) // Set would keep it parked
			r.Timers.Set(p.Scope(), e.Name, w.Now().Add(e.After))
			r.dirty |= dirtyTimers
			r.host.Execute(w, p, e) // a room may have a timer of this name on its play clock
		case part.EffectCancel, part.EffectPlayTimer:
			r.Timers.Cancel(p.Scope(), e.Name)
			r.dirty |= dirtyTimers
			r.host.Execute(w, p, e)
		case part.EffectExpire:
			r.Timers.SetPeriod(p.Scope(), actor.Expiry, w.Now(), e.After)
			r.dirty |= dirtyTimers
		case part.EffectTickInterval:
			if r.Timers.Period(p.Scope(), actor.Tick) != e.After { // otherwise the ticks keep their schedule
				r.Timers.SetPeriod(p.Scope(), actor.Tick, w.Now(), e.After)
				r.dirty |= dirtyTimers
			}
		case part.EffectClose:
			r.closing = p
		case part.EffectAsk:
			r.sendCallOfPart(w, p, e)
		case part.EffectCast:
			r.Outbox.Route(new(r.envelopeForEffect(envelope.Cast, p, e)))
		case part.EffectDeliver:
			r.queueDurableMessage(w, p, e, out.Durable)
		case part.EffectStartTask:
			r.startTask(w, &awaitedAnswer{topic: p.Topic, tag: e.Name, task: e.Event}, e.Payload)
		case part.EffectStopTask:
			r.stopTasks(p.Topic, e.Name)
		case part.EffectWatch, part.EffectWatchWorker:
			r.EnsureMonitors().Watch(&r.local.Change, r.deps.Replica.Router.Table(), p.Scope(), e)
		case part.EffectUnwatch:
			r.Monitors.Unwatch(&r.local.Change, r.Key, p.Scope(), e.Ref, &r.Outbox)
		default:
			if !r.host.Execute(w, p, e) {
				r.deps.Log.Error("a part requested an effect that its entity does not support", "key", r.Key, "topic", p.Topic, "effect", e.Kind)
			}
		}
	}

	if r.Timers.Len() > 0 {
		r.updateNeedsOnCloseMarker(w, p)
	}
}

// FireTimer runs a part's timer now, as if it had been set and were due.
func (r *Runtime) FireTimer(w *shard.Worker, p *Part, name string) {
	r.Timers.Set(p.Scope(), name, w.Now())
	r.runDueTimers(w)
}

// ParkTimer sets an ordinary timer in place of a room's play timer. left must be positive.
func (r *Runtime) ParkTimer(now time.Time, name string, left time.Duration) {
	r.Timers.SetPeriod("", name, now, left)
	r.dirty |= dirtyTimers
}

// UnparkTimers removes and returns the timers of ParkTimer.
func (r *Runtime) UnparkTimers() []actor.Timer {
	parked := r.Timers.Parked()
	for _, t := range parked {
		r.Timers.Cancel(t.Scope, t.Name)
		r.dirty |= dirtyTimers
	}
	return parked
}

// RunTick runs a part's tick, which must be due, and no other timer.
func (r *Runtime) RunTick(w *shard.Worker, p *Part) {
	r.runAndRescheduleTick(w, p, r.Timers.Pop(p.Scope(), actor.Tick))
}

// failedTimerBackoff stays below symptomTTL, so that gamed check shows a failing timer without a gap.
var failedTimerBackoff = retry.Backoff{Min: RetryEvery, Max: symptomTTL / 2}

// runDueTimers calls the handlers of the timers that are due. If a handler fails, its timer fires again later. A timer for which this
// version of the game has no handler is kept until a version that has one runs.
func (r *Runtime) runDueTimers(w *shard.Worker) {
	for {
		r.CloseIfAsked(w)
		t, isDue := r.Timers.PopDue(w.Now())
		if !isDue {
			return
		}

		p := r.PartOf(t.Scope)
		if t.Name == actor.Tick {
			r.runAndRescheduleTick(w, p, t)
			continue
		}

		r.dirty |= dirtyTimers
		result := resultFailed
		switch {
		case p == nil:
			result = resultUnknown
		case t.Name == actor.Closing && t.Period == 0:
			r.deletePartOrAwaitOutcomes(w, p)
			continue
		case t.Name == actor.Closing || t.Name == actor.Expiry:
			p.HasExpired = p.HasExpired || t.Name == actor.Expiry && t.Period > 0
			result = resultUnknown
			if needsOnClose := t.Name == actor.Closing || r.Timers.Has(t.Scope, actor.NeedsOnClose); !needsOnClose || p.Caps.HasOnClose {
				result = r.closeAndDeletePart(w, p)
			}
		case !r.deliveries.IsFull():
			result = r.invoke(w, p, part.Handler{Kind: part.OnTimer, Name: t.Name}, func(c *part.Context) { p.Impl().OnTimer(c, t.Name) })
		}

		retryAt := r.nextHandlerRetryTime(w)
		if result == resultUndone { // the quarantine is the backoff for panics
			retryAt = w.Now().Add(max(retryAt.Sub(w.Now()), failedTimerBackoff.Delay(int(t.Failures))))
			t.Failures = min(t.Failures+1, math.MaxInt8)
		}
		if result != resultDone {
			r.Timers.Hold(t)
		}
		if result != resultDone && result != resultUnknown { // the timer keeps its period
			r.Timers.Set(t.Scope, t.Name, retryAt)
		}
	}
}

// runAndRescheduleTick runs the part's tick and sets the next one. Ticks that a busy node has missed are skipped.
func (r *Runtime) runAndRescheduleTick(w *shard.Worker, p *Part, t actor.Timer) {
	r.reportDroppedTicks(w.Now(), p, t)
	if r.deps.TimeTick != nil && p != nil {
		defer r.deps.TimeTick(p.Topic, t.Period, time.Now())
	}

	r.Timers.Repeat(t, w.Now())
	if r.IsBusy() {
		return
	}

	r.isTicking = true
	defer func() { r.isTicking = false }()
	r.Invoke(w, p, part.Handler{Kind: part.OnTick}, func(c *part.Context) {
		p.Room.OnTick(c)
		c.Changed()
	})
}
