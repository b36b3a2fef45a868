//go:build integration

package faults

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"gamed/internal/loadtest/check"

	"github.com/anishathalye/porcupine"
)

// Outcome is what a client knows about an operation.
type Outcome uint8

// The outcomes.
const (
	Accepted Outcome = iota // the reply has the balance after the operation
	Refused                 // a withdrawal of more than the account had
	InDoubt                 // no reply: the operation takes effect at any later time, or never
)

// Operation is one call to a bank account.
type Operation struct {
	Amount     int64 // above 0: a deposit; below 0: a withdrawal; 0: a read
	Outcome    Outcome
	Balance    int64 // set only if Outcome is Accepted
	Sent, Done time.Time
}

func (o Operation) String() string {
	answer := [...]string{Accepted: fmt.Sprint(o.Balance), Refused: "refused", InDoubt: "no answer"}[o.Outcome]
	return fmt.Sprintf("%+d from %s to %s: %s", o.Amount, o.Sent.Format(clock), o.Done.Format(clock), answer)
}

// MaxInDoubt is how many changes of one account may be in doubt. The checker tries every subset of them.
const MaxInDoubt = 12

// searchLimit is how long the checker searches for a linearization for one account.
const searchLimit = time.Minute

// JudgeAccount checks that the history of an account is linearizable: each operation takes effect at one moment between its call and its
// reply, and every reply fits that order. The account begins empty. Use amounts whose sums rarely coincide, so that a lost deposit cannot
// pass for one that is in doubt.
func JudgeAccount(name string, history []Operation) []check.Violation {
	var found check.Findings
	var operations []porcupine.Operation
	doubts := 0
	for _, o := range history {
		one := porcupine.Operation{Input: o, Call: int64(o.Sent.Sub(history[0].Sent)), Return: int64(o.Done.Sub(history[0].Sent))}
		if o.Outcome == InDoubt && o.Amount == 0 {
			continue // a read without a reply constrains nothing
		}
		if o.Outcome == InDoubt {
			one.Return = one.Call // the model tracks it in accountState.pending
			doubts++
		}
		operations = append(operations, one)
	}

	if doubts > MaxInDoubt {
		found.Add(check.CallUnanswered, "%s: %d changes are in doubt, and at most %d can be checked", name, doubts, MaxInDoubt)
		return found.List()
	}

	switch result, info := porcupine.CheckOperationsVerbose(accountModel.ToModel(), operations, searchLimit); result {
	case porcupine.Ok:
	case porcupine.Unknown:
		found.Add(check.Stalled, "%s: the checker found no linearization of %d operations in %v", name, len(operations), searchLimit)
	case porcupine.Illegal:
		found.Add(check.NotLinearizable, "%s: %s", name, explain(operations, info))
	}
	return found.List()
}

// accountState is a state that an account may be in.
//
// Usually an operation in doubt is given a reply at the end of time. The search then tries it again before every later operation, and a
// soak of minutes does not fit into memory. Here it ends at once and only becomes pending. A later reply may show that it took effect.
type accountState struct {
	balance int64
	pending []int64 // amounts of operations in doubt that have not taken effect, sorted
}

var accountModel = porcupine.NondeterministicModel{
	Init: func() []any { return []any{accountState{}} },
	Step: func(state, input, _ any) []any { return state.(accountState).step(input.(Operation)) },
	Equal: func(a, b any) bool {
		return a.(accountState).balance == b.(accountState).balance && slices.Equal(a.(accountState).pending, b.(accountState).pending)
	},
}

// step returns the states after an operation. There are none if the reply is impossible.
func (l accountState) step(o Operation) (next []any) {
	if o.Outcome == InDoubt {
		pending := append(slices.Clone(l.pending), o.Amount)
		slices.Sort(pending)
		return []any{accountState{l.balance, pending}}
	}

	for subset := range 1 << len(l.pending) {
		before := l.after(subset)
		isCovered := before.balance+o.Amount >= 0
		switch {
		case before.balance < 0: // one of the pending withdrawals would have been rejected
		case o.Outcome == Refused && !isCovered:
			next = append(next, before)
		case o.Outcome == Accepted && isCovered && before.balance+o.Amount == o.Balance:
			next = append(next, accountState{o.Balance, before.pending})
		}
	}
	return next
}

// after returns the state after the pending operations whose bits are set in subset.
func (l accountState) after(subset int) accountState {
	next := accountState{balance: l.balance}
	for i, amount := range l.pending {
		if subset>>i&1 == 1 {
			next.balance += amount
		} else {
			next.pending = append(next.pending, amount)
		}
	}
	return next
}

// explain names the end of the longest possible order, and the first reply that does not fit after it.
func explain(operations []porcupine.Operation, info porcupine.LinearizationInfo) string {
	var longest []int
	for _, order := range info.PartialLinearizations()[0] {
		if len(order) > len(longest) {
			longest = order
		}
	}

	text := ""
	isPlaced := make([]bool, len(operations))
	for i, n := range longest {
		isPlaced[n] = true
		if i >= len(longest)-3 {
			text += fmt.Sprintf("\n  %v", operations[n].Input)
		}
	}

	var rest []porcupine.Operation
	for n, o := range operations {
		if !isPlaced[n] {
			rest = append(rest, o)
		}
	}

	misfit := slices.MinFunc(rest, func(a, b porcupine.Operation) int { return cmp.Compare(a.Return, b.Return) })
	return fmt.Sprintf("%v cannot follow%s", misfit.Input, cmp.Or(text, " an empty account"))
}
