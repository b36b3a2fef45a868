package entity

import (
	"testing"
	"time"

	"gamed/internal/shard/actor"
)

func TestTick_LateReportsSkippedTicks(t *testing.T) {
	dropped := 0
	r := Runtime{deps: &Deps{OnSymptom: func(s Symptom) { dropped += s.Count }}}
	tick := actor.Timer{At: time.Now(), Period: 50 * time.Millisecond}
	r.reportDroppedTicks(tick.At.Add(49*time.Millisecond), &Part{}, tick)
	r.reportDroppedTicks(tick.At.Add(170*time.Millisecond), &Part{}, tick)
	if dropped != 3 {
		t.Errorf("dropped ticks = %d, want 3", dropped)
	}
}
