package shard

import (
	"testing"
	"time"
)

func TestAProbedWorkerHasAReserveForOneBurst(t *testing.T) {
	now := time.Unix(1000, 0)
	a := admission{promptUntil: now.Add(time.Minute)}
	steps := []struct {
		what                  string
		slept, worked, budget time.Duration
	}{
		{"a short batch", 0, PromptBudget, BatchBudget},
		{"a burst", 0, BatchBudget, PromptBudget},
		{"a short pause", 100 * time.Millisecond, 0, 2 * PromptBudget},
		{"a long pause", 10 * time.Second, 0, BatchBudget},
		{"a stall", 0, time.Second, PromptBudget},
		{"the end of the probes", time.Minute, time.Second, BatchBudget},
	}
	for _, s := range steps {
		now = now.Add(s.slept + s.worked)
		a.finishBatch(now, s.slept, s.worked)
		if got := a.batchBudget(true); got != s.budget || a.batchBudget(false) != BatchBudget {
			t.Errorf("after %s the budget is %v, want %v", s.what, got, s.budget)
		}
	}
}
