package check

import (
	"cmp"
	"slices"
	"time"
)

// This file checks that cheaters gain no more than the documented limits. See docs/guides/load-test.md.

const (
	// outageLead is how long before an injected fault the servers may consider the outage to have begun: they date it from when the failed
	// node was last known to be healthy.
	outageLead = time.Second
	// outageTail is how long after the injected faults an outage may last, because a player who does not reconnect can prolong it.
	outageTail = 15 * time.Second
	// A player who returns during the outage can prolong it until returnTail later, but not beyond maxOutageTail after the faults.
	returnTail    = 10 * time.Second
	maxOutageTail = time.Minute
	// probeTolerance is how much slower the room's own clock probes may be than the slowest call that the test sampled.
	probeTolerance = 500 * time.Millisecond
	// promptProbeTolerance replaces it if the record has prompt nodes.
	promptProbeTolerance = 100 * time.Millisecond
)

// CheaterRecord is what a hostile player answered, and what it had at the end.
type CheaterRecord struct {
	Name    string
	Problem string // why it could not join, or why its outcome could not be read; "": it could
	Branch  string // the name of the player's island, if any, and the topic that it joined
	Answers []CheaterAnswer
	Resumes []time.Time // when it got a WELCOME during the show, in order

	Role    string
	Points  int64
	Excused int // number of questions
	Balance int64
}

// CheaterAnswer is a cheater's only answer to a question.
type CheaterAnswer struct {
	Q        int
	Choice   int64
	Sent     time.Time // the server cannot have read it earlier
	IsStored bool
}

// Cheating sums up what the cheaters of a show have achieved.
type Cheating struct {
	Cheaters int64 `json:"cheaters"`
	Sent     int64 `json:"answers_sent"`
	Accepted int64 `json:"answers_accepted"`
	Latest   int64 `json:"latest_ms"` // the longest time between the end of a countdown and an accepted answer
}

// Cheating returns nil for a show without cheaters.
func (r *ShowRecord) Cheating() *Cheating {
	if len(r.Cheaters) == 0 {
		return nil
	}

	sum := &Cheating{Cheaters: int64(len(r.Cheaters))}
	timings := r.timings()
	for _, c := range r.Cheaters {
		sum.Sent += int64(len(c.Answers))
		for _, a := range c.Answers {
			if !a.IsStored {
				continue
			}
			sum.Accepted++
			if t, isKnown := timings[a.Q]; isKnown {
				sum.Latest = max(sum.Latest, (a.Sent.Sub(t.opened) - r.questionTime(a.Q)).Milliseconds())
			}
		}
	}
	return sum
}

// questionTiming is how the honest players saw a question.
type questionTiming struct {
	opened, closed time.Time     // when the first of them got the question, and the result
	stoppage       time.Duration // as the result reports it
	outage         time.Duration // the most that the injected faults explain
	probe          time.Duration // the longest that a clock probe of the room can have taken, apart from faults
}

// maxStoppage returns the longest stoppage time of the question that faults and lag explain. Lag counts once in each direction.
func (t questionTiming) maxStoppage() time.Duration { return t.outage + 2*t.probe }

// explainDelay returns how long the servers can have been unavailable during a span, and how slow the room's clock probes can have been
// apart from that. It uses nothing that the servers report, because a cheater may have misled them.
func (r *ShowRecord) explainDelay(during Span) (outage, probe time.Duration) {
	var faults Span
	if r.Faults != nil {
		faults = Span{From: r.Faults.From.Add(-outageLead), To: r.Faults.To.Add(outageTail)}
		if during.From.Before(r.Faults.To) { // a result after the faults shows that the servers wait for nobody any more
			faults.To = r.latestOutageEnd()
		}
	}

	// A call during the faults shows no lag, but the network is still slow in the rest of the span. The show's other calls measure that.
	outage = overlap(during, faults)
	isPartlyHidden := outage > 0 && outage < during.To.Sub(during.From)
	for _, call := range r.LagSamples {
		if isPartlyHidden || overlap(call, during) > 0 {
			probe = max(probe, call.To.Sub(call.From)-overlap(call, faults))
		}
	}

	if r.HasPromptNodes {
		return outage, probe + promptProbeTolerance
	}
	return outage, probe + probeTolerance
}

// latestOutageEnd returns until when the servers may wait for players after the injected faults. Honest bots return at once. A cheater may
// return late, and in a small room that looks like a crowd that is still returning. Each cheater counts once.
func (r *ShowRecord) latestOutageEnd() time.Time {
	var returns []time.Time
	for _, c := range r.Cheaters {
		if i := slices.IndexFunc(c.Resumes, r.Faults.To.Before); i >= 0 {
			returns = append(returns, c.Resumes[i])
		}
	}
	slices.SortFunc(returns, time.Time.Compare)

	tail := outageTail
	for _, at := range returns {
		if after := at.Sub(r.Faults.To); after <= tail {
			tail = max(tail, after+returnTail)
		}
	}
	return r.Faults.To.Add(min(tail, maxOutageTail))
}

func overlap(a, b Span) time.Duration {
	return max(min(a.To.Sub(a.From), a.To.Sub(b.From), b.To.Sub(a.From), b.To.Sub(b.From)), 0)
}

// countCheaters adds the cheaters' stored answers to the expected counts of a question. It returns how many cheaters may not have been
// eliminated yet.
func (j *showJudge) countCheaters(q int, counts, doubts []int64) (maybeAlive int64) {
	for _, c := range j.Cheaters {
		if j.Show.IsForPoints || j.maySurvive(c, q) {
			maybeAlive++
		}
		for _, a := range c.Answers {
			switch {
			case a.Q != q || !a.IsStored:
			case j.hasUncounted(q):
				doubts[a.Choice]++
			default:
				counts[a.Choice]++
			}
		}
	}
	return maybeAlive
}

// maySurvive reports whether a cheater may still be in an elimination show after question q. Being excused from a question makes up for a
// missing answer, but never for a wrong one.
func (j *showJudge) maySurvive(c *CheaterRecord, q int) bool {
	missing := 0
	for asked := 1; asked <= q; asked++ {
		if !j.isVoid(asked) {
			missing++
		}
	}
	for _, a := range c.Answers {
		if a.Q > q || !a.IsStored || j.isVoid(a.Q) {
			continue
		}
		if a.Choice != int64(j.Show.Questions[a.Q-1].Answer) {
			return false
		}
		missing--
	}
	return missing <= c.Excused
}

// contenders returns the honest players and the cheaters, who compete for the same prize. A cheater may have forfeited its place by
// leaving, so its final role in the show (such as winner) decides whether it still competes. checkCheater verifies that role.
func (j *showJudge) contenders() []*playerState {
	all := slices.Clone(j.players)
	for _, c := range j.Cheaters {
		rec := &BotRecord{Name: c.Name, Excused: c.Excused, Balance: c.Balance, HasBalance: c.Problem == "", HasStatus: c.Problem == ""}
		if c.Role == roleWinner || c.Role == rolePlaced {
			rec.Points = c.Points
		}
		all = append(all, &playerState{BotRecord: rec, isAlive: c.Role == roleWinner})
	}
	return all
}

// checkCheating checks that no cheater has stopped the clock, held a question open, got anybody excused, or gained too much by lying.
func (j *showJudge) checkCheating() {
	if len(j.Cheaters) == 0 {
		return
	}

	timings := j.timings()
	for q := 1; q <= len(j.Show.Questions); q++ {
		if t, isKnown := timings[q]; isKnown {
			j.checkTiming(q, t)
		}
	}

	byBranch := map[string]map[int]questionTiming{}
	for _, c := range j.Cheaters {
		if byBranch[c.Branch] == nil {
			byBranch[c.Branch] = j.timingsInBranch(c.Branch, timings)
		}
		j.checkCheater(c, byBranch[c.Branch])
	}
}

// timingsInBranch returns the questions' timings for one branch. Each branch starts its own clock, so a question opens there when it
// arrives. If no honest player in the branch saw a question, the opening is assumed to be as late as faults and lag can explain.
func (r *ShowRecord) timingsInBranch(branch string, timings map[int]questionTiming) map[int]questionTiming {
	members := *r
	members.Bots = slices.DeleteFunc(slices.Clone(r.Bots), func(b *BotRecord) bool { return b.Branch != branch })
	seen := members.timings()

	moved := map[int]questionTiming{}
	for q, t := range timings {
		t.opened = cmp.Or(seen[q].opened, t.opened.Add(t.outage+t.probe))
		moved[q] = t
	}
	return moved
}

func (j *showJudge) checkTiming(q int, t questionTiming) {
	if t.stoppage > t.maxStoppage() {
		j.Add(ClockStopped, "question %d has %v of stoppage time; faults and lag explain %.1fs", q, t.stoppage, t.maxStoppage().Seconds())
	}

	roundTrips := 4 // two probes for the closing time, the sum, and the ranking
	if slices.ContainsFunc(j.Bots, func(b *BotRecord) bool { return b.Branch != j.Bots[0].Branch }) {
		roundTrips += 2 // the sum and the ranking also pass through the lead
	}
	limit := j.questionTime(q) + j.Show.Grace + t.maxStoppage() + time.Duration(roundTrips)*t.probe
	if length := t.closed.Sub(t.opened); length > limit {
		j.Add(HeldOpen, "question %d took %.1fs; its time, grace period, faults and lag explain %.1fs", q, length.Seconds(), limit.Seconds())
	}

	if j.hasUncounted(q) && (j.Faults == nil || t.closed.Before(j.Faults.From)) {
		j.Add(ExcusedWithoutFault, "the result of question %d leaves out %d players", q, j.results[q-1].uncounted)
	}
}

func (j *showJudge) checkCheater(c *CheaterRecord, timings map[int]questionTiming) {
	if c.Problem != "" {
		j.Add(ScenarioFailed, "cheater %s: %s", c.Name, c.Problem)
		return
	}

	var maxPoints float64
	for _, a := range c.Answers {
		if !a.IsStored {
			continue
		}

		var took time.Duration
		if t, isKnown := timings[a.Q]; isKnown {
			took = j.checkAnswerTime(c, a, t)
		}
		if a.Choice == int64(j.Show.Questions[a.Q-1].Answer) {
			maxPoints += j.pointsAt(a.Q, took) + 1 // the server rounds
		}
	}

	if float64(c.Points) > maxPoints {
		j.Add(CheaterGained, "%s has %d points; the times of its answers allow %.0f", c.Name, c.Points, maxPoints)
	}
	if c.Role == roleWinner && !j.Show.IsForPoints && !j.maySurvive(c, len(j.results)) {
		j.Add(CheaterGained, "%s has won with a wrong or missing answer", c.Name)
	}
}

// checkAnswerTime checks that a stored answer was sent before the question's deadline, with allowances for outages and lag. It returns the
// shortest response time that the server may have used to compute the answer's points.
func (j *showJudge) checkAnswerTime(c *CheaterRecord, a CheaterAnswer, t questionTiming) time.Duration {
	stoppage := min(t.stoppage, t.maxStoppage())
	if j.HasPowerCut { // the question may have opened a second time, with a new clock
		stoppage = max(stoppage, t.outage)
	}

	took := a.Sent.Sub(t.opened)
	switch limit := j.questionTime(a.Q) + j.Show.Grace + max(stoppage, t.outage) + 2*t.probe; {
	case a.Sent.After(t.closed):
		j.Add(CheaterGained, "%s answered question %d after its result, and was accepted", c.Name, a.Q)
	case took > limit:
		j.Add(CheaterGained, "%s answered question %d after %.1fs, and was accepted; the limit is %.1fs",
			c.Name, a.Q, took.Seconds(), limit.Seconds())
	}
	return took - pressTolerance - stoppage
}
