package entity

import (
	"time"

	"gamed/internal/base/pending"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard/actor"
)

// ReportPending reports the entity's open requests, undelivered messages and overdue timers. It changes nothing.
func (r *Runtime) ReportPending(now time.Time, report func(pending.Work)) {
	r.deliveries.ReportPending(now, r.Key, report)
	r.Timers.Each(func(t actor.Timer) {
		isMarker := t.Name == actor.NeedsOnClose || t.Name == actor.Closing && t.IsHeld()
		if t.At.After(now) || isMarker {
			return
		}

		work := pending.Work{Kind: pending.Timer, Key: r.Key, Head: uint64(t.At.UnixNano())}
		if t.IsHeld() {
			work.Reason = pending.ForVersion
		}
		report(work)
	})
	if r.requests == nil {
		return
	}

	isReported := map[string]bool{} // later requests to a receiver may wait behind the first
	for _, q := range r.requests.list {
		if !isReported[q.Key] {
			isReported[q.Key] = true
			report(pending.Work{Kind: pending.Call, Key: r.Key, To: q.Key, Head: q.firstAttempt, Reason: q.reasonToWait(now)})
		}
	}
}

// reasonToWait explains a request without an outcome. A caller is not told that a game has deferred its reply. It assumes so while its
// attempts get through, for as long as a game may do that.
func (q *Request) reasonToWait(now time.Time) pending.Reason {
	mayBeDeferred := q.Kind == envelope.Call && q.MayHaveArrived() && now.Sub(q.GiveUpAt) < part.MaxDeferTime
	switch {
	case !q.timer.IsMoving(now):
	case q.wasRejected:
		return pending.ForReceiver
	case mayBeDeferred:
		return pending.ForGame
	}
	return ""
}
