package gametest

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"gamed/internal/entity"
)

// symptoms records the problems with games that a server would report to its operator.
type symptoms struct {
	refusedCasts           []string
	droppedTicks           int
	unseenCast, unseenLoop string // problems that the test has not checked; they fail it at its end
	cleanup                sync.Once
}

const maxLoggedCasts = 10

// RefusedCasts returns the casts that were rejected so far, each as "topic event: code: message". A cast that matches no handler, by its
// topic, event or payload, fails the test at its end, unless the test calls RefusedCasts afterwards.
func (w *World) RefusedCasts() []string {
	w.symptoms.unseenCast = ""
	return slices.Clone(w.symptoms.refusedCasts)
}

// DroppedTicks returns the number of ticks that a server would have skipped, mainly because a tick took longer than its period. That is
// measured in real time and includes gametest's checks. So it depends on the machine, and never fails a test by itself.
func (w *World) DroppedTicks() int { return w.symptoms.droppedTicks }

func (w *World) recordSymptom(s entity.Symptom) {
	switch s.Kind {
	case entity.RefusedCasts:
		text := fmt.Sprintf("%s %s: %s: %s", s.Topic, s.Event, s.Code, s.Cause)
		w.symptoms.refusedCasts = append(w.symptoms.refusedCasts, text)
		if len(w.symptoms.refusedCasts) <= maxLoggedCasts {
			w.tb.Logf("gametest: a cast was refused: %s", text)
		}
		if s.IsMalformed {
			w.symptoms.unseenCast = text
		}
	case entity.UndoneHooks:
		w.tb.Logf("gametest: a hook in %s was rolled back: %s", s.Topic, s.Cause)
	case entity.Oversized: // only the mesh reports it
	case entity.Lockouts: // the test sees the rejection
	case entity.Panics:
		if !s.LoopsUntil.IsZero() {
			w.symptoms.unseenLoop = s.Topic + ": " + s.Cause
		}
	case entity.DroppedTicks:
		if w.symptoms.droppedTicks == 0 {
			w.tb.Logf("gametest: %s would drop ticks: %s", s.Topic, s.Cause)
		}
		w.symptoms.droppedTicks += s.Count
	}

	if s.IsMalformed || !s.LoopsUntil.IsZero() {
		w.symptoms.cleanup.Do(func() { w.tb.Cleanup(w.failIfSymptomsWereIgnored) })
	}
}

func (w *World) timeTick(topic string, period time.Duration, began time.Time) {
	w.ticks = tickCount{count: w.ticks.count + 1, since: w.ticks.since, last: began, lastTopic: topic, lastPeriod: period}
	if took := time.Since(began); period > 0 && took > period {
		w.recordSymptom(entity.Symptom{Kind: entity.DroppedTicks, Topic: topic, Count: int(took / period),
			Cause: "a tick took longer than its period"})
	}
}

func (w *World) failIfSymptomsWereIgnored() {
	if text := w.symptoms.unseenCast; text != "" {
		w.tb.Errorf("gametest: a cast was refused: %s. If the test expects that, check World.RefusedCasts", text)
	}
	if text := w.symptoms.unseenLoop; text != "" {
		w.tb.Errorf("gametest: a handler keeps panicking: %s. If the test expects that, check World.Panics", text)
	}
}
