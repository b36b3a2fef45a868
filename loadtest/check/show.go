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
	earlySlack    = 500 * time.Millisecond // a bot may get a question a little later than the player's owner
	recoveryP99   = 5 * time.Second
	recoveryWorst = 10 * time.Second
	overloaded    = 100 // ms; a generator that is so late (p99) cannot tell a slow cluster from its own delay
)

// JudgeShow lists every promise that was broken in a show. It uses nothing but the record.
func JudgeShow(r *ShowRecord) []Violation {
	j := &showJudge{ShowRecord: r, ends: map[int]time.Time{}}
	if !r.Ended {
		j.Add(Stalled, "the show did not come to its end for everybody")
	}

	for _, b := range r.Bots {
		if b.Problem != "" {
			j.Add(LoginFailed, "%s: %s", b.Name, b.Problem)
			continue
		}
		j.players = append(j.players, &player{BotRecord: b, in: true})
		j.session(b)
		j.findEnds(b)
	}

	j.streams()
	j.events()
	for _, p := range j.players {
		j.book(p)
	}
	for q := 1; q <= len(j.results); q++ {
		j.question(q)
	}

	j.winners()
	j.recovery()
	return j.List()
}

// showJudge contains what the judge has found out so far.
type showJudge struct {
	*ShowRecord
	Findings
	players []*player
	stream  []*told           // pushes of the room's stream, in order
	results []*told           // results by question
	final   *told             // the push winners
	ends    map[int]time.Time // when each question closes
}

// player is a bot's record with what the judge has found out about it.
type player struct {
	*BotRecord
	accepted []int64   // by question: the choice that counts, or none
	inDoubt  [][]int64 // by question: choices of attempts whose outcome is unknown
	verdicts [][]bool  // by question: what the verdicts said
	in       bool      // the player was still in before the question that is judged now
}

// none stands for a question without an accepted answer.
const none = -1

func (j *showJudge) session(b *BotRecord) {
	if b.Sessions > 1 {
		j.Add(SessionLost, "%s had %d sessions", b.Name, b.Sessions)
	}
	if b.Ended != "" {
		j.Add(SessionLost, "%s was ended: %s", b.Name, b.Ended)
	}
	if b.Duplicates > 0 {
		j.addN(StreamDoubled, int64(b.Duplicates), "%s got %d pushes twice", b.Name, b.Duplicates)
	}
}

// book collects a player's accepted answers and verdicts.
func (j *showJudge) book(p *player) {
	n := len(j.Show.Questions)
	p.accepted = slices.Repeat([]int64{none}, n+1)
	p.inDoubt = make([][]int64, n+1)
	p.verdicts = make([][]bool, n+1)

	for _, a := range p.Answers {
		switch {
		case a.isInDoubt():
			j.Add(CallUnanswered, "%s, question %d: %s", p.Name, a.Q, a.Err)
			p.inDoubt[a.Q] = append(p.inDoubt[a.Q], a.Choice)
		case a.Code != string(protocol.CodeOK):
		case a.GotQ != a.Q || a.Got < 0 || a.Got >= int64(len(j.Show.Questions[a.Q-1].Choices)):
			j.Add(WrongAccept, "%s, question %d, choice %d: accepted as question %d, choice %d %s", p.Name,
				a.Q, a.Choice, a.GotQ, a.Got, a.Err)
		case p.accepted[a.Q] == none:
			p.accepted[a.Q] = a.Got
			if !tried(p.Answers, a.Q, a.Got) {
				j.Add(WrongAccept, "%s, question %d: choice %d was accepted, but never sent", p.Name, a.Q, a.Got)
			}
		case p.accepted[a.Q] != a.Got:
			j.Add(AnswerChanged, "%s, question %d: choice %d, then %d", p.Name, a.Q, p.accepted[a.Q], a.Got)
		}
	}

	for _, v := range p.Pushes {
		f := v.Payload.Fields()
		if v.Topic != "" || v.Event != "verdict" || !strings.HasPrefix(f.Text("topic"), j.Topic) {
			continue
		}
		q := f.Int("q")
		correct := f.Bool("correct")
		alive := f.Bool("alive")
		if f.Err() != nil || q < 1 || q > int64(n) || correct != alive {
			j.Add(VerdictWrong, "%s: verdict on question %d: correct %v, alive %v (%v)", p.Name, q, correct, alive, f.Err())
			continue
		}
		p.verdicts[q] = append(p.verdicts[q], correct)
	}
}

func tried(answers []Answer, q int, choice int64) bool {
	return slices.ContainsFunc(answers, func(a Answer) bool { return a.Q == q && a.Choice == choice })
}

// question judges one question: its counts, and each player's verdict and refusals.
func (j *showJudge) question(q int) {
	asked := j.Show.Questions[q-1]
	result := j.results[q-1]
	counts := make([]int64, len(asked.Choices))
	doubts := make([]int64, len(asked.Choices))
	var alive, perhaps int64
	for _, p := range j.players {
		choice := p.accepted[q]
		doubt := choice == none && p.inDoubt[q] != nil && p.in
		if choice != none {
			counts[choice]++
			if !p.in {
				j.Add(WrongAccept, "%s, question %d: accepted though the player is out", p.Name, q)
			}
		}

		for c := range doubts {
			if doubt && slices.Contains(p.inDoubt[q], int64(c)) {
				doubts[c]++
			}
		}

		in := p.in && choice == int64(asked.Answer)
		j.refusals(p, q, in)
		j.verdict(p, q, in, doubt)

		if doubt && len(p.verdicts[q]) > 0 {
			in = p.verdicts[q][0]
		} else if doubt {
			perhaps++
		}

		p.in = in
		if in {
			alive++
		}
	}

	if result == nil {
		return // events reports it
	}

	for c, got := range result.counts {
		switch least, most := counts[c], counts[c]+doubts[c]; {
		case got < least:
			j.addN(CountLost, least-got, "question %d, choice %d: %d were accepted, the result says %d", q, c, least, got)
		case got > most:
			j.addN(CountExtra, got-most, "question %d, choice %d: %d were accepted, the result says %d", q, c, most, got)
		}
	}

	if result.alive < alive || result.alive > alive+perhaps {
		j.Add(AliveWrong, "question %d: %d are in, the result says %d", q, alive, result.alive)
	}
}

// verdict compares a player's verdict on a question with the accepted answer.
func (j *showJudge) verdict(p *player, q int, correct, doubt bool) {
	got := p.verdicts[q]
	switch {
	case !p.in && len(got) > 0:
		j.Add(VerdictStray, "%s, question %d: the player was out before", p.Name, q)
	case !p.in:
	case len(got) == 0:
		j.Add(VerdictLost, "%s, question %d", p.Name, q)
	case len(got) > 1:
		j.Add(VerdictDoubled, "%s, question %d: %d verdicts", p.Name, q, len(got))
	case got[0] != correct && !doubt:
		j.Add(VerdictWrong, "%s, question %d: accepted %d, right is %d, told correct=%v", p.Name, q,
			p.accepted[q], j.Show.Questions[q-1].Answer, got[0])
	}
}

// refusals checks the codes of a player's refused answers to a question. stays says that the player is still in after the question.
func (j *showJudge) refusals(p *player, q int, stays bool) {
	asked, end := j.Show.Questions[q-1], j.ends[q].Add(-time.Duration(j.Late.Max*float64(time.Millisecond)))
	for _, a := range p.Answers {
		if a.Q != q || a.isInDoubt() || a.Code == string(protocol.CodeOK) {
			continue
		}

		late := a.Code == string(protocol.CodeTooLate)
		out := a.Code == string(protocol.CodeOut)
		bad := a.Choice >= int64(len(asked.Choices)) && a.Code == string(protocol.CodeInvalid)
		early := a.Done.Before(end.Add(-earlySlack))
		if len(j.Stopped) > 0 && a.Sent.Before(end.Add(-earlySlack)) && !slices.Contains(j.Stopped, p.at(a.Sent)) {
			early = true // a running node received it in time, so a paused owner is no excuse
		}

		switch {
		case bad, !p.in && (late || out), out && !stays && !early:
		case !late:
			j.Add(CallRefused, "%s, question %d, choice %d: %s", p.Name, q, a.Choice, a.Err)
		case early:
			j.Add(RefusedEarly, "%s, question %d: too_late %v before its end, sent %v before", p.Name, q, end.Sub(a.Done), end.Sub(a.Sent))
		}
	}
}

// findEnds notes when each question closes. It uses the first push of the question that any player got. Other players may have got it late
// because the machine was busy, and that does not move the end.
func (j *showJudge) findEnds(b *BotRecord) {
	for _, p := range b.Pushes {
		if p.Topic != j.Topic || p.Event != "question" {
			continue
		}
		f := p.Payload.Fields()
		q := int(f.Int("q"))
		at := p.At.Add(time.Duration(f.Int("closes_in_ms")) * time.Millisecond)
		if first, known := j.ends[q]; !known || at.Before(first) {
			j.ends[q] = at
		}
	}
}

// winners checks who won, and what the accounts contain.
func (j *showJudge) winners() {
	if j.final == nil {
		return
	}

	names := map[string]bool{}
	count := int64(0)
	for _, p := range j.players {
		if p.in {
			names[p.Name] = true
			count++
		}
	}

	share := int64(0)
	if count > 0 {
		share = j.Show.Prize / count
	}
	if j.final.count != count || j.final.share != share {
		j.Add(WinnersWrong, "%d are in and get %d each, winners says %d and %d", count, share, j.final.count, j.final.share)
	}

	told := map[string]bool{}
	for _, name := range j.final.names {
		if !names[name] || told[name] {
			j.Add(WinnersWrong, "%s is named, though no winner or named before", name)
		}
		told[name] = true
	}

	if want := min(count, 20); int64(len(told)) != want {
		j.Add(WinnersWrong, "%d winners are named, want %d", len(told), want)
	}

	for _, p := range j.players {
		due := int64(0)
		if p.in {
			due = share
		}
		switch {
		case !p.HasBalance:
			j.Add(CallUnanswered, "%s: the balance could not be read", p.Name)
		case p.Balance < due:
			j.Add(MoneyLost, "%s has %d, due are %d", p.Name, p.Balance, due)
		case p.Balance > due:
			j.Add(MoneyExtra, "%s has %d, due are %d", p.Name, p.Balance, due)
		}
	}
}

// recovery checks how soon all players could continue after the kill.
func (j *showJudge) recovery() {
	if j.Kill == nil {
		return
	}

	var took []*player
	for _, p := range j.players {
		if p.Recovered == 0 && !p.Unprobed || p.OnKilled && p.Reconnected == 0 {
			j.Add(SlowRecovery, "%s never recovered", p.Name)
			continue
		}
		if !p.Unprobed {
			took = append(took, p)
		}
	}

	if len(took) == 0 || j.Late.P99 > overloaded {
		return
	}

	slices.SortFunc(took, func(a, b *player) int { return cmp.Compare(a.Recovered, b.Recovered) })
	if p := took[len(took)*99/100]; p.Recovered > recoveryP99 {
		j.Add(SlowRecovery, "the slowest hundredth took %v and more (%s)", p.Recovered, p.Name)
	}
	if p := took[len(took)-1]; p.Recovered > recoveryWorst {
		j.Add(SlowRecovery, "%s took %v", p.Name, p.Recovered)
	}
}
