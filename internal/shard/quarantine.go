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

// maxFallen is the largest number of entities per worker whose panics are remembered.
const maxFallen = 4096

// fell records a panic of an entity, and reports it as a dead letter.
func (w *Worker) fell(key, what string, size int, cause any) {
	q := w.fallen[key]
	if q == nil {
		if len(w.fallen) >= maxFallen {
			w.pardon()
		}
		q = &actor.Quarantine{}
		if len(w.fallen) < maxFallen {
			w.fallen[strings.Clone(key)] = q
		}
	}

	l := actor.DeadLetter{At: w.now, Key: key, What: what, Size: size}
	if q.Panicked(w.now) {
		l.Banned = q.Until()
	}
	w.all.dead(l, cause)
}

// pardon forgets the entities whose last panic was long ago.
func (w *Worker) pardon() {
	maps.DeleteFunc(w.fallen, func(_ string, q *actor.Quarantine) bool { return q.Over(w.now) })
}

// bannedUntil returns the end of an entity's quarantine. The time may have passed. It is zero when the entity was never in quarantine.
func (w *Worker) bannedUntil(key string) (until time.Time) {
	if q := w.fallen[key]; q != nil {
		return q.Until()
	}
	return until
}

// wake wakes an entity. If the entity is in quarantine, it is woken when the quarantine ends.
func (w *Worker) wake(s *slot) {
	if until := w.bannedUntil(s.key); until.After(w.now) {
		w.wakes.set(s, until)
		return
	}

	w.waking.Store(s)
	returned := false
	defer func() {
		w.waking.Store(nil)
		if !returned { // a handler ended its goroutine, see deliver
			w.left = true
			w.fell(s.key, "wake", 0, "a handler ended its goroutine")
			w.revive(s)
		}
	}()

	w.enter(s, "wake", func() { s.entity.Wake(w) })
	returned = true
}

// revive replaces an entity that panicked by a new one, which is restored from the old one's whole state. If the entity is in
// quarantine, it is woken when the quarantine ends.
func (w *Worker) revive(s *slot) {
	if s.gone {
		return
	}
	if w.bannedUntil(s.key).After(w.now) {
		w.guard(s, "ban", func() { s.entity.Banned(w) })
	}
	s = w.replace(s, s.entity.Whole)
	if s != nil && !s.gone && w.bannedUntil(s.key).After(w.now) {
		w.wakes.set(s, w.bannedUntil(s.key))
	}
}

// replace drops an entity, and restores a new one from the state that save gives. It returns nil if there is no state. If save panics,
// the old entity stays.
func (w *Worker) replace(s *slot, save func(*state.Change) bool) *slot {
	var whole state.Change
	hasState := false
	if !w.guard(s, "save", func() { hasState = save(&whole) }) {
		return s
	}
	w.Discard(s.key)
	if !hasState {
		return nil
	}
	return w.restore(s.key, whole.Sections())
}
