package check

import (
	"testing"
	"time"
)

func TestCheating_Limits(t *testing.T) {
	const s = time.Second
	opened := time.Unix(1000, 0)
	span := func(from, to time.Duration) *Span { return &Span{From: opened.Add(from), To: opened.Add(to)} }
	answer := func(choice int64, after time.Duration) []CheaterAnswer {
		return []CheaterAnswer{{Q: 1, Choice: choice, Sent: opened.Add(after), IsStored: true}}
	}

	resumesAt := func(after time.Duration) CheaterRecord { return CheaterRecord{Resumes: []time.Time{opened.Add(after)}} }

	// The question has 10 s and a grace period of 2 s. Choice 0 is correct.
	for name, c := range map[string]struct {
		length, stoppage time.Duration
		uncounted        int64
		isOneRoom        bool
		faults           *Span
		lag              []Span
		cheater          CheaterRecord
		want             []Kind
	}{
		"on time":                  {length: 12 * s},
		"held open":                {length: 16 * s, isOneRoom: true, want: []Kind{HeldOpen}},
		"through the lead":         {length: 16 * s},
		"held open with branches":  {length: 17 * s, want: []Kind{HeldOpen}},
		"stoppage without a cause": {length: 14 * s, stoppage: 2 * s, want: []Kind{ClockStopped}},
		"stoppage by lag":          {length: 14 * s, stoppage: 2 * s, lag: []Span{*span(s, 2*s)}},
		"lag does not add up":      {length: 16 * s, stoppage: 4 * s, lag: []Span{*span(s, 2*s), *span(3*s, 4*s)}, want: []Kind{ClockStopped}},
		"stoppage by a fault":      {length: 32 * s, stoppage: 20 * s, faults: span(s, 6*s)},
		"longer than the fault":    {length: 42 * s, stoppage: 30 * s, faults: span(s, 6*s), want: []Kind{ClockStopped, HeldOpen}},
		"a late return":            {length: 42 * s, stoppage: 30 * s, faults: span(s, 6*s), cheater: resumesAt(20 * s)},
		"before the fault":         {length: 14 * s, stoppage: 2 * s, faults: span(20*s, 30*s), want: []Kind{ClockStopped}},
		"excused by a fault":       {length: 12 * s, uncounted: 1, faults: span(s, 6*s)},
		"excused without one":      {length: 12 * s, uncounted: 1, want: []Kind{ExcusedWithoutFault}},

		"wins in the grace period": {length: 13 * s, cheater: CheaterRecord{Answers: answer(0, 12*s), Role: roleWinner}},
		"after the closing time":   {length: 15 * s, cheater: CheaterRecord{Answers: answer(0, 14*s)}, want: []Kind{CheaterGained}},
		"after the result":         {length: 11 * s, cheater: CheaterRecord{Answers: answer(0, 12*s)}, want: []Kind{CheaterGained}},
		"gains the allowance":      {length: 13 * s, stoppage: s, cheater: CheaterRecord{Answers: answer(0, 5*s), Points: 815}},
		"gains more":               {length: 12 * s, cheater: CheaterRecord{Answers: answer(0, 5*s), Points: 770}, want: []Kind{CheaterGained}},
		"wins without an answer":   {length: 12 * s, cheater: CheaterRecord{Role: roleWinner}, want: []Kind{CheaterGained}},
		"in a later branch":        {length: 13 * s, cheater: CheaterRecord{Branch: "late", Answers: answer(0, 5*s), Points: 815}},
		"more in a later branch": {length: 13 * s, cheater: CheaterRecord{Branch: "late", Answers: answer(0, 5*s), Points: 820},
			want: []Kind{CheaterGained}},
		"wrong and excused": {length: 12 * s, cheater: CheaterRecord{Answers: answer(1, s), Role: roleWinner, Excused: 1},
			want: []Kind{CheaterGained}},
	} {
		r := &ShowRecord{Topic: "trivia:t", Show: Show{Questions: []Question{{Seconds: 10}}, Grace: 2 * s},
			Bots: []*BotRecord{{}, {Branch: "late"}}, Cheaters: []*CheaterRecord{&c.cheater}, Faults: c.faults, LagSamples: c.lag}
		if c.isOneRoom {
			r.Bots[1].Branch = ""
		}
		f := &forge{r: r}
		f.tell("question", counts(1, 0, 0))
		f.tell("result", counts(1, 0, 0).Int("stoppage_ms", c.stoppage.Milliseconds()))
		r.Bots[0].Pushes[0].At = opened
		r.Bots[0].Pushes[1].At = opened.Add(c.length)
		r.Bots[1].Pushes[0].At = opened.Add(s)
		r.Bots[1].Pushes[1].At = opened.Add(c.length)

		j := &showJudge{ShowRecord: r, results: []*showPush{{uncounted: c.uncounted}}}
		j.checkCheating()
		judged(t, name, j.List(), c.want)
	}
}

func TestCheating_LateReturnsProlongOutage(t *testing.T) {
	recovered := time.Unix(1000, 0)
	for name, c := range map[string]struct {
		resumes [][]int // of each cheater, in seconds after the recovery
		want    int
	}{
		"nobody returns":        {[][]int{{}}, 15},
		"before the recovery":   {[][]int{{-1}}, 15},
		"at once":               {[][]int{{1}}, 15},
		"late":                  {[][]int{{-5, 12}}, 22},
		"after the outage":      {[][]int{{16}}, 15},
		"again and again":       {[][]int{{1, 9, 14}}, 15},
		"in turn":               {[][]int{{20}, {12}}, 30},
		"in turn, for too long": {[][]int{{14}, {23}, {32}, {41}, {50}, {59}}, 60},
	} {
		r := ShowRecord{Faults: &Span{To: recovered}}
		for _, resumes := range c.resumes {
			cheater := &CheaterRecord{}
			for _, seconds := range resumes {
				cheater.Resumes = append(cheater.Resumes, recovered.Add(time.Duration(seconds)*time.Second))
			}
			r.Cheaters = append(r.Cheaters, cheater)
		}
		if got := r.latestOutageEnd().Sub(recovered); got != time.Duration(c.want)*time.Second {
			t.Errorf("%s: the outage may last %v after the recovery, want %d s", name, got, c.want)
		}

		nextQuestion := Span{From: recovered.Add(time.Second), To: recovered.Add(time.Hour)}
		if outage, _ := r.explainDelay(nextQuestion); outage != outageTail-time.Second {
			t.Errorf("%s: after a result the outage may last %v, want the rest of %v", name, outage, outageTail)
		}
	}
}

func TestCheating_TotalsStayExact(t *testing.T) {
	play := func(c CheaterRecord) []Violation {
		r := perfectShow()
		r.Cheaters = []*CheaterRecord{&c}
		return JudgeShow(r).Violations
	}

	judged(t, "rejected", play(CheaterRecord{Answers: []CheaterAnswer{{Q: 1}}}), nil)
	judged(t, "stored, but not counted", play(CheaterRecord{Answers: []CheaterAnswer{{Q: 1, IsStored: true}}}), []Kind{CountLost})
	judged(t, "paid without winning", play(CheaterRecord{Balance: 1}), []Kind{MoneyExtra})
	judged(t, "points without an answer", play(CheaterRecord{Points: 1}), []Kind{CheaterGained})
}

// Calls take 1 s. The question lasts from 100 to 120 s, and has one call at its start.
func TestExplainDelay_FaultDoesNotHideLag(t *testing.T) {
	span := func(from, to int64) *Span { return &Span{From: time.Unix(from, 0), To: time.Unix(to, 0)} }
	for name, c := range map[string]struct {
		faults *Span
		want   time.Duration
	}{
		"no fault":                      {want: time.Second},
		"the fault covers the call":     {faults: span(89, 90), want: time.Second},
		"the fault covers the question": {faults: span(89, 120)},
	} {
		r := &ShowRecord{Faults: c.faults, LagSamples: []Span{*span(10, 11), *span(101, 102)}}
		if _, probe := r.explainDelay(*span(100, 120)); probe != c.want+probeTolerance {
			t.Errorf("%s: probe = %v, want %v", name, probe, c.want+probeTolerance)
		}
	}
}
