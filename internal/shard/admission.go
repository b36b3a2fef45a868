package shard

import (
	"time"

	"gamed/internal/base/limit"
)

// This file implements admission control based on queueing delay. A worker takes all queued messages as one batch, and each batch has a
// time budget. When that is used up, the rest of the batch's ordinary work is shed, which takes almost no time. So no message waits much
// longer than two budgets under any load, and the worker is never idle. Urgent work is never shed. See docs/how-it-works/overload.md for
// the reasons.

const (
	// BatchBudget is the time budget of a batch.
	BatchBudget = 400 * time.Millisecond
	// PromptBudget replaces BatchBudget for clients with a high call rate while a room measures the worker's delay (see KeepPrompt), because
	// the room's play clock counts a longer delay as time that its players have lost. The difference to BatchBudget is a reserve that a burst
	// may use up once. A tenth of the worker's idle time goes back into that reserve.
	PromptBudget = 10 * time.Millisecond

	// After burstBatches in a row have used up their budgets, there is a standing queue: it no longer absorbs a burst, and only adds
	// latency. Then standingBudget applies until a batch fits into it. The distinction is from CoDel (Nichols and Jacobson, 2012).
	burstBatches   = 2
	standingBudget = BatchBudget / 2

	promptWindow   = 2 * time.Second // how long PromptBudget applies after a probe
	callsPerSample = 8               // this many calls share one clock read
)

// HandBurst is the number of calls that a person may make at once.
const HandBurst = 8

// HandRate is the rate of calls that a person makes by hand. Within it, the calls of a player in active play (game.InPlay) are never shed.
var HandRate = limit.PerSecond(2, HandBurst)

// admission is the admission control state of one worker.
type admission struct {
	promptUntil time.Time
	debt        time.Duration // how much of the reserve above PromptBudget is used
	overruns    int           // batches in a row that have used up their budgets, up to burstBatches
	calls       uint32        // calls in the current batch
	elapsed     time.Duration // duration of the current batch at the last clock read
}

// finishBatch accounts for a batch, and the idle time before it.
func (a *admission) finishBatch(now time.Time, slept, worked time.Duration) {
	if a.elapsed > a.batchBudget(false) {
		a.overruns = min(a.overruns+1, burstBatches)
	} else {
		a.overruns = 0
	}

	a.calls = 0
	a.elapsed = 0
	if !now.Before(a.promptUntil) {
		a.debt = 0
		return
	}
	a.debt = min(max(a.debt-slept/10, 0)+max(worked-PromptBudget, 0), BatchBudget-PromptBudget)
}

func (a *admission) batchBudget(isHeavy bool) time.Duration {
	budget := BatchBudget
	if a.overruns == burstBatches {
		budget = standingBudget
	}
	if isHeavy {
		return min(budget, BatchBudget-a.debt)
	}
	return budget
}

// IsOverloaded reports whether a client's call or login that is not urgent has to be shed. Call it once for each. isHeavy means that the
// client sends more than a person does by hand.
func (w *Worker) IsOverloaded(isHeavy bool) bool {
	a := &w.admission
	a.calls++
	if a.calls%callsPerSample == 0 && w.mailbox != nil { // a Stepper has no mailbox, and its time is simulated
		a.elapsed = time.Since(w.now)
	}
	return a.elapsed > a.batchBudget(isHeavy)
}

// KeepPrompt tells the worker that a room's play clock is measuring its delay, so that PromptBudget applies for a while.
func (w *Worker) KeepPrompt() { w.admission.promptUntil = w.now.Add(promptWindow) }
