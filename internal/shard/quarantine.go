package shard

import (
	"errors"

	"gamed/internal/shard/actor"
	"gamed/internal/store/state"
)

// ErrQuarantined rejects a message for an entity that panicked too often. See actor.Quarantine.
var ErrQuarantined = errors.New("quarantined after repeated failures")

// recordPanic records a panic of an entity, and reports it as a dead letter.
func (w *Worker) recordPanic(key, activity string, payloadBytes int, cause any) {
	l := actor.DeadLetter{At: w.now, Key: key, What: activity, Size: payloadBytes}
	if w.quarantines.RecordPanic(key, w.now) {
		l.QuarantinedUntil = w.quarantines.Until(key)
	}
	w.pool.reportPanic(l, cause)
}

// runEntityTimers wakes an entity. If the entity is in quarantine, it is woken when the quarantine ends.
func (w *Worker) runEntityTimers(s *entitySlot) {
	if until := w.quarantines.Until(s.key); until.After(w.now) {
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
	if w.quarantines.Until(s.key).After(w.now) {
		w.runCatchingPanic(s, "ban", func() { s.entity.OnQuarantined(w) })
	}
	s = w.recreateEntity(s, s.entity.Snapshot)
	if s != nil && !s.isRemoved && w.quarantines.Until(s.key).After(w.now) {
		w.wakes.schedule(s, w.quarantines.Until(s.key))
	}
}

// RestartLater replaces the running entity by a new one with the same state, after the messages that wait now.
func (w *Worker) RestartLater() {
	s := w.running
	w.Later(func(w *Worker) {
		if !s.isRemoved {
			w.recreateEntity(s, s.entity.Snapshot)
		}
	})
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
