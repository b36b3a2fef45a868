package shard

import (
	"time"

	"gamed/internal/envelope"
)

// Stepper is a worker without a goroutine, a mailbox or a clock. Its caller controls what happens and when, so a test of a game needs no
// waiting.
type Stepper struct{ *Worker }

// NewStepper makes a worker whose time is now. Of the options it uses New and Panicked.
func NewStepper(opt Options, now time.Time) Stepper {
	w := (&Workers{opt: opt}).newWorker(nil)
	w.now = now
	return Stepper{w}
}

// SetNow moves the time forward. It wakes nobody.
func (s Stepper) SetNow(now time.Time) { s.now = now }

// Handle lets an entity handle a message, and creates the entity if needed.
func (s Stepper) Handle(e *envelope.Envelope) {
	slot := s.slots[e.Key]
	if slot == nil {
		slot = s.restoreOrCreateEntity(e)
	}
	if slot != nil {
		s.callEntityHandler(slot, e)
	}
}

// WakeNext moves the time to the earliest wake-up and wakes that entity. It returns false if there is none until end.
func (s Stepper) WakeNext(end time.Time) bool {
	slot := s.wakes.popDue(end)
	if slot == nil {
		return false
	}
	if slot.wakeAt.After(s.now) {
		s.now = slot.wakeAt
	}
	s.runEntityTimers(slot)
	return true
}

// Restart replaces an entity by one that is restored from its state, as a new owner does.
func (s Stepper) Restart(key string) {
	if slot := s.slots[key]; slot != nil {
		s.recreateEntity(slot, slot.entity.SnapshotCommitted)
	}
}
