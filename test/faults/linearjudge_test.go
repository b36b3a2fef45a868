//go:build integration

package faults

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"gamed/internal/loadtest/check"
	"gamed/internal/testkit/tier"
)

// during returns an operation between two times in seconds.
func during(from, to int, amount int64, outcome Outcome, balance int64) Operation {
	return Operation{Amount: amount, Outcome: outcome, Balance: balance, Sent: time.Unix(int64(from), 0), Done: time.Unix(int64(to), 0)}
}

func TestChecker_AccountHistories(t *testing.T) {
	hundred := during(0, 1, 100, Accepted, 100)
	lostAnswer := during(2, 3, 7, InDoubt, 0)
	read := func(at int, balance int64) Operation { return during(at, at+1, 0, Accepted, balance) }
	for name, c := range map[string]struct {
		isLegal bool
		history []Operation
	}{
		"nothing": {true, nil},
		"one after the other": {true,
			[]Operation{hundred, during(2, 3, -30, Accepted, 70), during(4, 5, -71, Refused, 0), read(6, 70)}},
		"overtaken":                      {true, []Operation{during(0, 5, 1, Accepted, 3), during(1, 2, 2, Accepted, 2)}},
		"overtaken after its answer":     {false, []Operation{during(0, 1, 1, Accepted, 3), during(2, 3, 2, Accepted, 2)}},
		"a deposit is lost":              {false, []Operation{hundred, read(2, 0)}},
		"a deposit counts twice":         {false, []Operation{hundred, read(2, 200)}},
		"a withdrawal is undone":         {false, []Operation{hundred, during(2, 3, -30, Accepted, 70), read(4, 100)}},
		"the same coins are paid twice":  {false, []Operation{hundred, during(2, 4, -100, Accepted, 0), during(3, 5, -100, Accepted, 0)}},
		"overdrawn":                      {false, []Operation{hundred, during(2, 3, -101, Accepted, -1)}},
		"refused with enough money":      {false, []Operation{hundred, during(2, 3, -100, Refused, 0)}},
		"in doubt, never done":           {true, []Operation{hundred, lostAnswer, read(4, 100)}},
		"in doubt, done much later":      {true, []Operation{hundred, lostAnswer, read(4, 100), read(60, 107)}},
		"in doubt, seen, then undone":    {false, []Operation{hundred, lostAnswer, read(4, 107), read(6, 100)}},
		"in doubt, done twice":           {false, []Operation{hundred, lostAnswer, read(4, 107), read(6, 114)}},
		"in doubt, seen before its call": {false, []Operation{hundred, read(2, 107), during(4, 5, 7, InDoubt, 0)}},
		"in doubt, explains a refusal": {true,
			[]Operation{hundred, during(2, 3, -60, InDoubt, 0), during(4, 5, -60, Refused, 0), read(6, 40)}},
		"in doubt, explained, not done": {false,
			[]Operation{hundred, during(2, 3, -60, InDoubt, 0), during(4, 5, -60, Refused, 0), read(6, 100)}},
		"in doubt, more than the balance": {false, []Operation{hundred, during(2, 3, -150, InDoubt, 0), during(4, 5, 60, Accepted, 10)}},
	} {
		var want []check.Kind
		if !c.isLegal {
			want = []check.Kind{check.NotLinearizable}
		}
		judged(t, name, JudgeAccount("ann", c.history), want)
	}
	judged(t, "too many doubts", JudgeAccount("ann", slices.Repeat([]Operation{lostAnswer}, MaxInDoubt+1)), []check.Kind{check.CallUnanswered})
}

// TestChecker_DetectsTamperedHistory takes a long history with overlapping calls and lost replies, and leaves out one acknowledged
// deposit.
func TestChecker_DetectsTamperedHistory(t *testing.T) {
	random := rand.New(rand.NewPCG(tier.Seed(t), 2))
	var history []Operation
	var balance int64
	for i := range 3000 {
		o := during(10*i-random.IntN(15), 10*i+random.IntN(15), 1+random.Int64N(1e9), Accepted, 0)
		if i%400 == 1 {
			o.Outcome = InDoubt
		}
		if i%800 != 1 { // half of those in doubt never arrive
			balance += o.Amount
		}
		o.Balance = balance
		history = append(history, o)
	}

	judged(t, "the true history", JudgeAccount("ann", history), nil)
	const lost = 2900
	for i := lost + 1; i < len(history); i++ {
		history[i].Balance -= history[lost].Amount
	}

	found := JudgeAccount("ann", history)
	judged(t, "the doctored history", found, []check.Kind{check.NotLinearizable})
	if text := fmt.Sprint(found); !strings.Contains(text, history[lost].String()) {
		t.Errorf("the report does not name the lost deposit, %v: %s", history[lost], text)
	}
}

func judged(t *testing.T, name string, got []check.Violation, want []check.Kind) {
	t.Helper()
	if !slices.EqualFunc(got, want, func(v check.Violation, k check.Kind) bool { return v.Kind == k }) {
		t.Errorf("%s: violations = %+v, want %v", name, got, want)
	}
}
