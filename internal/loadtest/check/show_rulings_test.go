package check

import (
	"slices"
	"testing"
)

// In each case the host has made a ruling, and the server has ignored it.
func TestJudgeShow_FindsIgnoredRulings(t *testing.T) {
	rule := func(answer int) func(*ShowRecord) {
		return func(r *ShowRecord) {
			r.Show.Questions[1].Retracted = []int{0}
			r.Show.Questions[1].Answer = answer
		}
	}

	for name, c := range map[string]struct {
		ruling func(*ShowRecord)
		want   []Kind
	}{
		"correction": {ruling: rule(1), want: []Kind{EventWrong, VerdictWrong, AliveWrong, MoneyLost, MoneyExtra}},
		"void":       {ruling: rule(Void), want: []Kind{EventWrong, VerdictWrong, AliveWrong, MoneyLost, WrongedPrize}},
		"removal":    {ruling: func(r *ShowRecord) { r.Bots[0].RemovedAfter = 2 }, want: []Kind{AliveWrong, WinnersWrong, MoneyExtra, Unearned}},
	} {
		record := perfectShow()
		c.ruling(record)
		got := JudgeShow(record).Violations
		for _, kind := range c.want {
			if !slices.ContainsFunc(got, func(v Violation) bool { return v.Kind == kind }) {
				t.Errorf("%s: violations = %v, want one of kind %v", name, got, kind)
			}
		}
	}
}
