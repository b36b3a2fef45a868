package shard

import (
	"time"

	"gamed/internal/limit"
)

// Admission by delay. A worker takes all that waits as one batch, and a batch has a budget of time. When that is used up, the rest of the
// batch's ordinary work is refused, which takes almost no time. So no message waits for much more than two budgets, however much comes,
// and the worker never stands idle. Urgent work is always done. docs/adr/0102 has the reasons.

const (
	// BatchBudget is the budget of a batch.
	BatchBudget = 400 * time.Millisecond
	// PromptBudget replaces it for heavy senders while a play clock probes the worker, which takes a longer delay for a stoppage. A burst
	// may use up the difference once. A tenth of the worker's idle time goes back into that reserve.
	PromptBudget = 10 * time.Millisecond

	// After burstBatches in a row have used up their budgets, the queue stands: it absorbs no burst any more, and only delays. Then
	// standingBudget holds until a batch fits into it. The distinction is from CoDel (Nichols and Jacobson, 2012).
	burstBatches   = 2
	standingBudget = BatchBudget / 2

	promptWindow   = 2 * time.Second // after a probe
	callsPerSample = 8               // so many calls share one look at the clock
)

// HandBurst is the number of calls that a person may make at once.
const HandBurst = 8

// HandRate is the rate of calls that a person makes by hand. Within it, the calls of a player in play are never shed.
var HandRate = limit.PerSecond(2, HandBurst)

// admission is a step machine for one worker.
type admission struct {
	promptUntil time.Time
	debt        time.Duration // how much of the reserve is used
	overruns    int           // batches in a row that have used up their budgets, up to burstBatches
	calls       uint32        // of this batch
	elapsed     time.Duration // of this batch, at the last look at the clock
}

// finishBatch books a batch, and the idle time before it.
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

// IsOverloaded reports whether a client's call or login that is not urgent has to be refused. Ask once for each. isHeavy says that the
// client sends more than a person does by hand.
func (w *Worker) IsOverloaded(isHeavy bool) bool {
	a := &w.admission
	a.calls++
	if a.calls%callsPerSample == 0 && w.mailbox != nil { // the time of a Stepper is not the machine's
		a.elapsed = time.Since(w.now)
	}
	return a.elapsed > a.batchBudget(isHeavy)
}

// KeepPrompt tells the worker that a play clock probes it, see PromptBudget.
func (w *Worker) KeepPrompt() { w.admission.promptUntil = w.now.Add(promptWindow) }
