package entity

import (
	"slices"
	"time"

	"gamed/internal/base/budget"
	"gamed/internal/part"
	"gamed/internal/replica"
	"gamed/internal/shard"
	"gamed/internal/shard/actor"
	"gamed/internal/store/state"
	"gamed/protocol"
)

const (
	// timerHorizon is how soon a timer must be due to keep its entity in memory. Evicting and loading it would cost more than waiting.
	timerHorizon = time.Minute

	never = 100 * 365 * 24 * time.Hour
)

// NeedsMemoryForTimers reports whether an alarm cannot stand in for the entity's timers.
func (r *Runtime) NeedsMemoryForTimers(now time.Time) bool {
	if r.Timers.Len() == 0 {
		return false
	}

	next, hasNext := r.Timers.Next()
	isNear := hasNext && next.Sub(now) < timerHorizon
	awaitsRelease := r.deniedRestore != nil || r.Quarantine.Remaining(now) > 0
	return isNear || awaitsRelease || r.Timers.HasTickOrClosing()
}

// Evict tells the copies that the entity has left memory, and leaves an alarm for its timers. Without state, the store deletes it too.
// followedTopics are the rooms whose scans must load the entity again.
func (r *Runtime) Evict(w *shard.Worker, hasState bool, followedTopics ...string) {
	var alarm replica.Alarm
	if r.Timers.Len() > 0 {
		next, hasNext := r.Timers.Next()
		if !hasNext {
			next = w.Now().Add(never)
		}
		alarm = replica.NewAlarm(r.deps.Clock.Of(next), r.Timers.HasHeld() || len(followedTopics) > 0)
	}
	r.Outbox.Drop(r.deps.Replica, r.Key, hasState, alarm, followedTopics...)
}

// HasOverdueTimers reports whether a timer was due when the entity was restored, and RunDue has not run since. Call RunDue before the next
// message then. Otherwise a move could overtake the timeout of its turn.
func (r *Runtime) HasOverdueTimers() bool { return r.hasOverdueTimers }

// StoredTimers returns the timers of a stored entity, with their times on the cluster's clock.
func StoredTimers(s state.Sections) *actor.Timers {
	return new(actor.ParseTimers(s[state.TimersSection], time.Unix(0, 0), nil))
}

// AlarmOf returns the alarm for the timers of a stored entity.
func AlarmOf(s state.Sections) replica.Alarm {
	if next, ok := StoredTimers(s).Next(); ok {
		return replica.NewAlarm(next, false)
	}
	return 0
}

var tooManyAlarms = part.Failed(protocol.CodeBusy, 5*time.Second, "the server has no memory for more rooms or timers of guests")

// isDeniedAnAlarm reports whether a handler that guests have caused must be rolled back, because it may lead to one more alarm, and alarms
// have taken their share of the memory.
func (r *Runtime) isDeniedAnAlarm(p *Part, out *part.Outcome) bool {
	if !r.deps.Memory.AlarmsExceed(budget.AlarmShare) {
		return false
	}

	// A lobby's request to open a room is denied where the guest has made it. The lobby would retry it, until its queues are full for all.
	m := r.local.Context.Message
	isAtMaximum := r.deps.Memory.AlarmsExceed(budget.MaxAlarmShare)
	if isAtMaximum && m.Client && slices.ContainsFunc(out.Effects, r.mayOpenRoom) {
		return true
	}
	if isFromRoom := m.From.Player == ""; isFromRoom || r.Timers.Len() > 0 {
		return false
	}

	setsTimer := slices.ContainsFunc(out.Effects, func(e part.Effect) bool {
		isTimer := e.Kind == part.EffectTimer || e.Kind == part.EffectExpire || e.Kind == part.EffectPlayTimer
		return isTimer && e.After >= timerHorizon
	})
	if isNewRoom := r.isRoom && !p.HasSnapshot; isNewRoom {
		return setsTimer || isAtMaximum && out.Changed
	}
	return isAtMaximum && setsTimer && r.HasEnd()
}

func (r *Runtime) mayOpenRoom(e part.Effect) bool {
	if !r.isRoom || e.Kind != part.EffectDeliver {
		return false
	}
	receiver := r.deps.capabilitiesAt(e.Address)
	return receiver != nil && receiver.OpenedByLobby
}
