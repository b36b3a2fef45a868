package check

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"gamed/protocol"
)

// Tolerances for clocks and busy machines, and the longest times that a player may wait after a kill.
const (
	earlyTolerance       = 500 * time.Millisecond // a bot may get a question a little after the node that runs its player
	recoveryP99          = 5 * time.Second
	recoveryWorst        = 10 * time.Second
	overloadedLatenessMS = 100 // ms; a generator that is so late (p99) cannot tell a slow cluster from its own delay
)

// The checks that may be skipped when the load generator itself lags, by their names in reports.
const (
	checkLives    = "lives"
	checkPoints   = "points"
	checkPresses  = "presses" // the bot woke up after the end of the question
	checkRefusals = "refusals"
	checkRecovery = "recovery"
)

// ShowVerdict is the result of checking a show.
type ShowVerdict struct {
	Violations []Violation
	Excused    int64            // players that the server excused from a question
	NotJudged  map[string]int64 // by check: the cases that were skipped because the generator was late
}

// JudgeShow lists every guarantee that was violated in a show. It uses nothing but r, which is what the players saw.
func JudgeShow(r *ShowRecord) ShowVerdict {
	j := &showJudge{ShowRecord: r, closeTimes: map[int]time.Time{}, notJudged: map[string]int64{}}
	if !r.Ended {
		j.Add(Stalled, "the show did not finish for all players")
	}

	for _, b := range r.Bots {
		if b.Problem != "" {
			j.Add(LoginFailed, "%s: %s", b.Name, b.Problem)
			continue
		}
		j.players = append(j.players, &playerState{BotRecord: b, isAlive: true})
		j.checkSession(b)
		j.recordQuestionCloseTimes(b)
	}

	if r.HasPowerCut {
		j.checkPushesAcrossPowerCut()
	} else {
		j.checkAndMergeStreams()
		j.checkEventSequence()
	}

	for _, p := range j.players {
		j.collectAnswers(p)
		j.collectVerdicts(p)
	}
	for q := 1; q <= len(j.results); q++ {
		j.checkQuestion(q)
	}

	contenders := j.contenders()
	j.areWinnersKnown = !slices.ContainsFunc(contenders, j.hasUnknownPlace)
	if r.Show.IsForPoints {
		j.keepBestPlayers(contenders)
	}

	if j.areWinnersKnown {
		j.checkWinnersAndBalances(contenders)
	} else {
		j.Add(WinnersUnknown, "the winners and the accounts were not checked, because they depend on a status that could not be read")
	}
	j.checkExport()
	j.checkFairness()
	j.checkCheating()
	j.checkRecoveryTimes()
	return ShowVerdict{Violations: j.List(), Excused: j.excused, NotJudged: j.notJudged}
}

// showJudge contains what the checker has found out so far.
type showJudge struct {
	*ShowRecord
	Findings
	players     []*playerState
	stream      []*showPush       // pushes of the room's stream, in order
	results     []*showPush       // results by question
	winnersPush *showPush         // the push with the event "winners"
	closeTimes  map[int]time.Time // when each question closes
	excused     int64
	notJudged   map[string]int64

	areWinnersKnown bool // the record shows who should have won
}

// playerState is what one bot saw during the show, together with what the checker has concluded about that bot.
type playerState struct {
	*BotRecord
	accepted  []int64   // by question: the choice that counts, or none
	inDoubt   [][]int64 // by question: choices of attempts whose outcome is unknown
	verdicts  [][]bool  // by question: what the verdicts said
	isExcused []bool    // by question: the server said that it does not count for this player
	isAlive   bool      // the player was still in before the question that is checked now; after the last one: must win
}

// lastVerdict returns what the player was told last about a question.
func (p *playerState) lastVerdict(q int) (isCorrect, hasVerdict bool) {
	told := p.verdicts[q]
	return len(told) > 0 && told[len(told)-1], len(told) > 0
}

// wasInAfter reports whether the server treated the player as still in after a question.
func (p *playerState) wasInAfter(q int) bool {
	for later := q + 1; later < len(p.verdicts); later++ {
		if len(p.verdicts[later]) > 0 || p.accepted[later] != noChoice {
			return true
		}
	}
	return p.Role == roleWinner
}

// noChoice stands for a question without an accepted answer.
const noChoice = -1

func (j *showJudge) checkSession(b *BotRecord) {
	if b.Sessions > 1 && !j.HasPowerCut {
		j.Add(SessionLost, "%s had %d sessions", b.Name, b.Sessions)
	}
	if b.Ended != "" {
		j.Add(SessionLost, "the session of %s was ended: %s", b.Name, b.Ended)
	}
	if b.Duplicates > 0 && !j.HasPowerCut {
		j.addCases(StreamDoubled, int64(b.Duplicates), "%s got %d pushes twice", b.Name, b.Duplicates)
	}
}

// collectAnswers collects a player's accepted answers.
func (j *showJudge) collectAnswers(p *playerState) {
	n := len(j.Show.Questions)
	p.accepted = slices.Repeat([]int64{noChoice}, n+1)
	p.inDoubt = make([][]int64, n+1)

	for _, a := range p.Answers {
		switch {
		case a.isInDoubt():
			if !j.HasPowerCut || p.Sessions == 1 { // a lost session takes its open calls with it
				j.Add(CallUnanswered, "%s, question %d: %s", p.Name, a.Q, a.Err)
			}
			p.inDoubt[a.Q] = append(p.inDoubt[a.Q], a.Choice)
		case a.Code != string(protocol.CodeOK):
		case a.GotQ != a.Q || a.Got < 0 || a.Got >= int64(len(j.Show.Questions[a.Q-1].Choices)):
			j.Add(WrongAccept, "%s, question %d, choice %d: accepted as question %d, choice %d %s", p.Name,
				a.Q, a.Choice, a.GotQ, a.Got, a.Err)
		case p.accepted[a.Q] == noChoice:
			p.accepted[a.Q] = a.Got
			if !wasChoiceSent(p.Answers, a.Q, a.Got) {
				j.Add(WrongAccept, "%s, question %d: choice %d was accepted, but never sent", p.Name, a.Q, a.Got)
			}
		case p.accepted[a.Q] != a.Got:
			j.Add(AnswerChanged, "%s, question %d: choice %d, then %d", p.Name, a.Q, p.accepted[a.Q], a.Got)
		}
	}
}

// collectVerdicts collects the pushes that told a player whether an answer was correct. It also collects the questions that the player was
// excused from, that is, not scored in because of a fault.
func (j *showJudge) collectVerdicts(p *playerState) {
	n := len(j.Show.Questions)
	p.verdicts = make([][]bool, n+1)
	p.isExcused = make([]bool, n+1)
	revised := make([][]verdict, n+1)
	unexplained := p.Excused // the server reported from how many questions the player was excused, but not from which

	for _, v := range p.Pushes {
		f := v.Payload.Fields()
		if v.Topic != "" || v.Event != "verdict" || !strings.HasPrefix(f.Text("topic"), j.Topic) {
			continue
		}
		q := f.Int("q")
		correct := f.Bool("correct")
		alive := f.Bool("alive")
		isExcused := f.Has("uncounted") && f.Bool("uncounted")
		isConsistent := isExcused || alive == (correct || j.Show.IsForPoints)
		isValid := f.Err() == nil && q >= 1 && q <= int64(n)
		switch {
		case isValid && !isExcused && j.Show.Questions[q-1].Retracted != nil:
			revised[q] = append(revised[q], verdict{isCorrect: correct, isAlive: alive})
		case !isValid || !isConsistent:
			j.Add(VerdictWrong, "%s: verdict on question %d: correct %v, alive %v (%v)", p.Name, q, correct, alive, f.Err())
		case !isExcused && v.Offset == 0 && slices.Contains(p.verdicts[q], correct): // repeated after a resume or a failover
		case !isExcused:
			p.verdicts[q] = append(p.verdicts[q], correct)
		case !p.isExcused[q]:
			p.isExcused[q] = true
			unexplained--
		}
	}

	for q, told := range revised {
		if told != nil {
			j.checkRevisedVerdicts(p, q, told)
		}
	}
	for q := 1; q <= len(j.results); q++ {
		mayBeExcused := unexplained > 0 || !p.HasStatus && j.hasUncounted(q)
		if mayBeExcused && len(p.verdicts[q]) == 0 && !p.isExcused[q] {
			p.isExcused[q] = true
			unexplained--
		}
	}
}

func wasChoiceSent(answers []Answer, question int, choice int64) bool {
	return slices.ContainsFunc(answers, func(a Answer) bool { return a.Q == question && a.Choice == choice })
}

// checkQuestion checks one question: its counts, and each player's verdict and rejections.
func (j *showJudge) checkQuestion(question int) {
	asked := j.Show.Questions[question-1]
	result := j.results[question-1]
	counts := make([]int64, len(asked.Choices))
	doubts := make([]int64, len(asked.Choices))
	alive := int64(0)
	maybeAlive := j.countCheaters(question, counts, doubts)
	for _, p := range j.players {
		choice := p.accepted[question]
		if choice != noChoice && !p.isAlive {
			j.Add(WrongAccept, "%s, question %d: accepted although the player was eliminated", p.Name, question)
		}

		doubtful := j.doubtfulChoices(p, question)
		if choice != noChoice && doubtful == nil {
			counts[choice]++
		}
		for c := range doubts {
			if slices.Contains(doubtful, int64(c)) {
				doubts[c]++
			}
		}

		isCorrect := p.isAlive && j.verdictFor(choice, asked.Answer).isCorrect
		j.checkVerdict(p, question, isCorrect, doubtful)
		survives, isCertain := j.survives(p, question, isCorrect, doubtful != nil)
		j.checkRefusedAnswers(p, question, survives)

		p.isAlive = survives
		if !isCertain {
			maybeAlive++
		} else if survives {
			alive++
		}
	}

	if result == nil {
		return // the checks of the room's stream report the missing result
	}

	if result.answer != int64(asked.Answer) {
		j.Add(EventWrong, "the last result of question %d has the answer %d, want %d", question, result.answer, asked.Answer)
	}
	for c, got := range result.counts {
		switch least, most := counts[c], counts[c]+doubts[c]; {
		case got < least:
			j.addCases(CountLost, least-got, "question %d, choice %d: %d were accepted, the result says %d", question, c, least, got)
		case got > most:
			j.addCases(CountExtra, got-most, "question %d, choice %d: %d were accepted, the result says %d", question, c, most, got)
		}
	}

	if result.alive < alive || result.alive > alive+maybeAlive {
		j.Add(AliveWrong, "question %d: %d players remain, the result says %d", question, alive, result.alive)
	}
}

// doubtfulChoices returns the choices of a player that the result of question q may or may not count. Even an accepted answer can be
// doubtful, because the server decides whether it was in time only when it computes the result.
func (j *showJudge) doubtfulChoices(p *playerState, q int) []int64 {
	switch {
	case !p.isAlive:
		return nil
	case p.accepted[q] == noChoice:
		return p.inDoubt[q]
	case p.isExcused[q] || j.mayBeLate(p, q):
		return []int64{p.accepted[q]}
	case j.hasUncounted(q) && p.accepted[q] != int64(j.Show.Questions[q-1].Answer): // it may be uncounted, yet not excused
		return []int64{p.accepted[q]}
	}
	return nil
}

// hasUncounted reports whether the result of question q leaves players out.
func (j *showJudge) hasUncounted(q int) bool {
	return q <= len(j.results) && j.results[q-1] != nil && j.results[q-1].uncounted > 0
}

// survives reports whether a player is still in the show after a question. isCertain is false if the question's result may or may not count
// the player as alive.
func (j *showJudge) survives(p *playerState, q int, isCorrect, isInDoubt bool) (isIn, isCertain bool) {
	told, hasVerdict := p.lastVerdict(q)
	switch {
	case !p.isAlive, p.RemovedAfter == q:
		return false, true
	case p.isExcused[q]:
		return true, false
	case j.Show.IsForPoints, j.isVoid(q):
		return true, true
	case !isInDoubt:
		return isCorrect, true
	case hasVerdict:
		return told, true
	}
	return p.wasInAfter(q), false
}

// checkVerdict compares a player's verdict on a question with the accepted answer.
func (j *showJudge) checkVerdict(p *playerState, q int, isCorrect bool, doubtful []int64) {
	got := p.verdicts[q]
	if j.HasPowerCut {
		got = slices.Compact(slices.Clone(got))
	}

	right := j.Show.Questions[q-1].Answer
	switch {
	case !p.isAlive && len(got) > 0:
		j.Add(VerdictStray, "%s, question %d: the player was already eliminated", p.Name, q)
	case !p.isAlive, len(got) == 0 && (p.isExcused[q] || j.HasPowerCut):
	case len(got) == 0 && (j.isVoid(q) || p.RemovedAfter == q): // the ruling has overtaken the verdict
	case len(got) == 0:
		j.Add(VerdictLost, "%s, question %d", p.Name, q)
	case len(got) > 1:
		j.Add(VerdictDoubled, "%s, question %d: %d verdicts", p.Name, q, len(got))
	case got[0] != isCorrect && !slices.Contains(doubtful, int64(right)):
		j.Add(VerdictWrong, "%s, question %d: accepted choice %d, the answer is %d, got correct=%v", p.Name, q, p.accepted[q], right, got[0])
	}
}

// checkRefusedAnswers checks the codes of a player's rejected answers to a question. survives says that the player is still in after the
// question.
func (j *showJudge) checkRefusedAnswers(p *playerState, q int, survives bool) {
	asked := j.Show.Questions[q-1]
	lateness := time.Duration(j.Late.Max * float64(time.Millisecond))
	end := j.closeTimes[q].Add(-lateness)
	for _, a := range p.Answers {
		if a.Q != q || a.isInDoubt() || a.Code == string(protocol.CodeOK) {
			continue
		}

		late := a.Code == string(protocol.CodeTooLate)
		out := a.Code == string(protocol.CodeOut)
		bad := a.Choice >= int64(len(asked.Choices)) && a.Code == string(protocol.CodeInvalid)
		early := a.Done.Before(end.Add(-earlyTolerance))
		if len(j.Stopped) > 0 && a.Sent.Before(end.Add(-earlyTolerance)) && !slices.Contains(j.Stopped, p.connectedNodeAt(a.Sent)) {
			early = true // a running node received it in time, so a paused owner is no excuse
		}

		switch {
		case bad, !p.isAlive && (late || out), out && !survives && !early:
		case !late:
			j.Add(CallRefused, "%s, question %d, choice %d: %s", p.Name, q, a.Choice, a.Err)
		case early:
			j.Add(RefusedEarly, "%s, question %d: too_late %v before its end, sent %v before", p.Name, q, end.Sub(a.Done), end.Sub(a.Sent))
		case a.Done.Before(end.Add(lateness - earlyTolerance)):
			j.notJudged[checkRefusals]++
		}
	}
}

// recordQuestionCloseTimes records when each question closes. It uses the first push of the question that any player got. Other players may
// have got it late because the machine was busy, and that does not move the end.
func (j *showJudge) recordQuestionCloseTimes(b *BotRecord) {
	for _, p := range b.Pushes {
		if p.Topic != j.Topic || p.Event != "question" {
			continue
		}
		f := p.Payload.Fields()
		q := int(f.Int("q"))
		at := p.At.Add(time.Duration(f.Int("closes_in_ms")) * time.Millisecond)
		if first, known := j.closeTimes[q]; !known || at.Before(first) {
			j.closeTimes[q] = at
		}
	}
}

// hasUnknownPlace reports whether a player may have won or not, as far as the record shows. In an elimination show the verdicts decide
// that without the status, unless one is missing. The record has no verdicts of cheaters.
func (j *showJudge) hasUnknownPlace(p *playerState) bool {
	return !p.HasStatus && (j.Show.IsForPoints || p.verdicts == nil || j.HasPowerCut || slices.Contains(p.isExcused, true))
}

// keepBestPlayers keeps only the players who must win a show with points.
func (j *showJudge) keepBestPlayers(contenders []*playerState) {
	contenders = slices.DeleteFunc(slices.Clone(contenders), func(p *playerState) bool { return p.RemovedAfter > 0 })
	var points []int64
	for _, p := range contenders {
		points = append(points, p.Points)
	}
	slices.Sort(points)

	for _, p := range contenders {
		p.isAlive = p.Points >= max(points[max(len(points)-max(j.Show.Places, 1), 0)], 1)
	}
}

// checkWinnersAndBalances checks who won, and what the accounts contain.
func (j *showJudge) checkWinnersAndBalances(contenders []*playerState) {
	if j.winnersPush == nil && (!j.HasPowerCut || !j.Ended) { // after a power cut, a snapshot may replace the winners push
		return
	}

	names := map[string]bool{}
	for _, p := range contenders {
		p.isAlive = p.isAlive && !j.isIdle(p) && (p.Excused <= maxExcused || j.Show.IsForPoints)
		if p.isAlive {
			names[p.Name] = true
		}
	}

	share := int64(0)
	if len(names) > 0 {
		share = j.Show.Prize / int64(len(names))
	}
	if j.winnersPush != nil {
		j.checkWinnersPush(names, share)
	}
	j.checkBalances(contenders, share)
}

// isIdle reports whether a player has never answered in a show with pages. Such a player does not win, even if excused from every question.
// If a fault kept the player from answering, checkSurvival reports that.
func (j *showJudge) isIdle(p *playerState) bool {
	mayCount := func(a Answer) bool { return a.Code == string(protocol.CodeOK) || a.isInDoubt() }
	return j.Show.HasPages && p.Excused > 0 && !slices.ContainsFunc(p.Answers, mayCount)
}

// maxExcused is how many questions the winner of an elimination show may have been excused from because of faults.
const maxExcused = 2

func (j *showJudge) checkWinnersPush(names map[string]bool, share int64) {
	count := int64(len(names))
	if j.winnersPush.count != count || j.winnersPush.share != share {
		j.Add(WinnersWrong, "want %d winners with %d each, the push has %d and %d", count, share, j.winnersPush.count, j.winnersPush.share)
	}

	announced := map[string]bool{}
	for _, name := range j.winnersPush.names {
		if !names[name] || announced[name] {
			j.Add(WinnersWrong, "%s is listed as a winner, but did not win or is listed twice", name)
		}
		announced[name] = true
	}

	if want := min(count, 20); int64(len(announced)) != want {
		j.Add(WinnersWrong, "%d winners are named, want %d", len(announced), want)
	}
}

func (j *showJudge) checkBalances(contenders []*playerState, share int64) {
	for _, p := range contenders {
		expected := int64(0)
		if p.isAlive {
			expected = share
		}
		switch {
		case !p.HasBalance:
			j.Add(BalanceUnread, "%s", p.Name)
		case p.Balance < expected:
			j.Add(MoneyLost, "%s has a balance of %d, want %d", p.Name, p.Balance, expected)
		case p.Balance > expected:
			j.Add(MoneyExtra, "%s has a balance of %d, want %d", p.Name, p.Balance, expected)
		}
	}
}

// checkRecoveryTimes checks how soon all players could continue after the test killed a node.
func (j *showJudge) checkRecoveryTimes() {
	if j.Kill == nil {
		return
	}

	var probed []*playerState
	for _, p := range j.players {
		if p.Recovered == 0 && !p.Unprobed || p.OnKilled && p.Reconnected == 0 {
			j.Add(SlowRecovery, "%s never recovered", p.Name)
			continue
		}
		if !p.Unprobed {
			probed = append(probed, p)
		}
	}

	if len(probed) == 0 {
		return
	}
	if j.Late.P99 > overloadedLatenessMS {
		j.notJudged[checkRecovery] += int64(len(probed))
		return
	}

	p99, worst := slowestBy(probed, (*playerState).recoveryWithoutPauses)
	switch {
	case p99.recoveryWithoutPauses() > recoveryP99:
		j.Add(SlowRecovery, "the p99 recovery time is %v (%s)", p99.Recovered, p99.Name)
	case worst.recoveryWithoutPauses() > recoveryWorst:
		j.Add(SlowRecovery, "%s took %v", worst.Name, worst.Recovered)
	default:
		p99, worst = slowestBy(probed, func(p *playerState) time.Duration { return p.Recovered })
		if p99.Recovered > recoveryP99 || worst.Recovered > recoveryWorst { // the generator's pauses can explain it
			j.notJudged[checkRecovery] += int64(len(probed))
		}
	}
}

func (p *playerState) recoveryWithoutPauses() time.Duration { return p.Recovered - p.PausedInRecovery }

// slowestBy sorts the players.
func slowestBy(players []*playerState, took func(*playerState) time.Duration) (p99, worst *playerState) {
	slices.SortFunc(players, func(a, b *playerState) int { return cmp.Compare(took(a), took(b)) })
	return players[len(players)*99/100], players[len(players)-1]
}
