package shard

import (
	"errors"
	"maps"
	"strings"
	"time"

	"gamed/internal/envelope"
	"gamed/internal/shard/actor"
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
			if w.fallen == nil {
				w.fallen = map[string]*actor.Quarantine{}
			}
			w.fallen[strings.Clone(key)] = q
		}
	}
	l := actor.DeadLetter{Key: key, What: what, Size: size}
	if q.Panicked(w.now) {
		l.Banned = q.Until()
	}
	w.dead(l, cause)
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

// turnAway refuses a message, so that a caller that waits for an answer learns that there will be none.
func (w *Worker) turnAway(e *envelope.Envelope, why error) {
	if f := w.all.opt.Refuse; f != nil {
		w.task(func(*Worker) { f(e, why) })
	}
}

// wake wakes an entity. If the entity is in quarantine, it is woken when the quarantine ends.
func (w *Worker) wake(s *slot) {
	if len(w.fallen) > 0 {
		if until := w.bannedUntil(s.key); until.After(w.now) {
			w.wakes.set(s, until)
			return
		}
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
	anew := s
	until := w.bannedUntil(s.key)
	if until.After(w.now) {
		w.guard(s, "ban", func() { s.entity.Banned(w) })
	}
	if sections, ok := w.leave(s); ok {
		if anew = nil; sections != nil {
			anew = w.restore(s.key, sections)
		}
	}
	if until = w.bannedUntil(s.key); anew != nil && !anew.gone && until.After(w.now) {
		w.wakes.set(anew, until)
	}
}
