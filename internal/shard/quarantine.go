package shard

import (
	"errors"
	"maps"
	"strings"
	"time"

	"gamed/internal/shard/actor"
	"gamed/internal/state"
)

// ErrQuarantined refuses a message for an entity that panicked too often. See actor.Quarantine.
var ErrQuarantined = errors.New("quarantined after repeated failures")

// maxQuarantines is the largest number of entities per worker whose panics are remembered.
const maxQuarantines = 4096

// recordPanic records a panic of an entity, and reports it as a dead letter.
func (w *Worker) recordPanic(key, activity string, payloadBytes int, cause any) {
	q := w.quarantines[key]
	if q == nil {
		if len(w.quarantines) >= maxQuarantines {
			w.pruneOldPanicRecords()
		}
		q = &actor.Quarantine{}
		if len(w.quarantines) < maxQuarantines {
			w.quarantines[strings.Clone(key)] = q
		}
	}

	l := actor.DeadLetter{At: w.now, Key: key, What: activity, Size: payloadBytes}
	if q.RecordPanic(w.now) {
		l.QuarantinedUntil = q.Until()
	}
	w.pool.reportPanic(l, cause)
}

// pruneOldPanicRecords forgets the entities whose last panic was long ago.
func (w *Worker) pruneOldPanicRecords() {
	maps.DeleteFunc(w.quarantines, func(_ string, q *actor.Quarantine) bool { return q.CanForget(w.now) })
}

// quarantinedUntil returns the end of an entity's quarantine. The time may have passed. It is zero when the entity was never in quarantine.
func (w *Worker) quarantinedUntil(key string) (until time.Time) {
	if q := w.quarantines[key]; q != nil {
		return q.Until()
	}
	return until
}

// runEntityTimers wakes an entity. If the entity is in quarantine, it is woken when the quarantine ends.
func (w *Worker) runEntityTimers(s *entitySlot) {
	if until := w.quarantinedUntil(s.key); until.After(w.now) {
		w.wakes.schedule(s, until)
		return
	}

	w.waking.Store(s)
	returned := false
	defer func() {
		w.waking.Store(nil)
		if !returned { // a handler ended its goroutine, see callEntityHandler
			w.handlerExited = true
			w.recordPanic(s.key, "wake", 0, "a handler ended its goroutine")
			w.restartAfterPanic(s)
		}
	}()

	w.runAndRestartOnPanic(s, "wake", func() { s.entity.Wake(w) })
	returned = true
}

// restartAfterPanic replaces an entity that panicked by a new one, which is restored from the old one's whole state. If the entity is in
// quarantine, it is woken when the quarantine ends.
func (w *Worker) restartAfterPanic(s *entitySlot) {
	if s.isRemoved {
		return
	}
	if w.quarantinedUntil(s.key).After(w.now) {
		w.runCatchingPanic(s, "ban", func() { s.entity.OnQuarantined(w) })
	}
	s = w.recreateEntity(s, s.entity.Snapshot)
	if s != nil && !s.isRemoved && w.quarantinedUntil(s.key).After(w.now) {
		w.wakes.schedule(s, w.quarantinedUntil(s.key))
	}
}

// recreateEntity drops an entity, and restores a new one from the state that snapshot writes. It returns nil if there is no state. If
// snapshot panics, the old entity stays.
func (w *Worker) recreateEntity(s *entitySlot, snapshot func(*state.Change) bool) *entitySlot {
	var whole state.Change
	hasState := false
	if !w.runCatchingPanic(s, "save", func() { hasState = snapshot(&whole) }) {
		return s
	}
	w.Discard(s.key)
	if !hasState {
		return nil
	}
	return w.restoreEntity(s.key, whole.Sections())
}
