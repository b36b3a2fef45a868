package check

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"gamed/games/trivia"
	"gamed/internal/part"
	"gamed/protocol/payload"
)

// fate is a player's turn in a 10 s question whose correct answer is 0, and how the server treated it.
type fate struct {
	turn       Turn
	isAccepted bool
	isCounted  bool
	isExcused  bool
}

func pressed(choice int64, after time.Duration) Turn {
	return Turn{Choices: []int64{choice}, Planned: after, Took: after, Offered: 10 * time.Second, IsPressed: true}
}

func lagged(t Turn, lag time.Duration) Turn {
	t.GeneratorLag = lag
	return t
}

// showOfOne returns the record of a one-player show that is consistent, but not necessarily fair. points applies to trivia.Points.
func showOfOne(kind string, points int64, fates ...fate) *ShowRecord {
	ann := &BotRecord{Name: "ann", Sessions: 1, HasBalance: true, HasStatus: true, Role: "eliminated", Points: points}
	f := &forge{r: &ShowRecord{Topic: "trivia:t", Ended: true, Bots: []*BotRecord{ann}}, now: time.Unix(1000, 0), own: map[*BotRecord]uint64{}}
	f.r.Show = Show{Prize: 100, IsForPoints: kind == trivia.Points}
	alive := int64(1)
	for i, it := range fates {
		q := int64(i + 1)
		f.r.Show.Questions = append(f.r.Show.Questions, Question{Text: "?", Choices: []string{"a", "b"}, Seconds: 10})
		ann.Turns = append(ann.Turns, it.turn)
		f.tell("question", part.NewMap().Int("q", q).Int("of", int64(len(fates))).Text("text", "?").
			Raw("choices", part.PayloadOf([]string{"a", "b"})).Int("closes_in_ms", 10_000))
		f.now = f.now.Add(12 * time.Second)

		sums := make([]int64, 2)
		if it.isAccepted {
			choice := it.turn.Choices[0]
			ann.Answers = append(ann.Answers, Answer{Q: i + 1, Choice: choice, Code: "ok", Got: choice, GotQ: i + 1})
		}
		if it.isCounted {
			sums[it.turn.Choices[0]]++
		}

		isCorrect := sums[0] > 0
		if !isCorrect && !it.isExcused && kind != trivia.Points {
			alive = 0
		}
		f.tell("result", counts(q, 0, alive, sums...).Int("stoppage_ms", 1700))
		if it.isExcused {
			ann.Excused++
			continue
		}

		f.own[ann]++
		verdict := part.NewMap().Text("topic", f.r.Topic).Int("q", q).Bool("correct", isCorrect).Bool("alive", alive > 0)
		ann.Pushes = append(ann.Pushes, Received{Offset: f.own[ann], Event: "verdict", Payload: payload.Encode(verdict)})
	}

	if alive == 0 || ann.Excused > maxExcused || kind == trivia.Points && points == 0 {
		f.tell("winners", winners(0, 0))
		return f.r
	}

	f.tell("winners", winners(1, 100, "ann"))
	ann.Role = roleWinner
	ann.Balance = 100
	return f.r
}

func TestJudgeShow_Fairness(t *testing.T) {
	const s, ms = time.Second, time.Millisecond
	counted := func(t Turn) fate { return fate{turn: t, isAccepted: true, isCounted: true} }
	unseen := Turn{Choices: []int64{0}, Planned: 2 * s}
	excused := fate{turn: unseen, isExcused: true}
	out := func(fates ...fate) *ShowRecord { return showOfOne("", 0, fates...) }
	score := func(points int64, fates ...fate) *ShowRecord { return showOfOne(trivia.Points, points, fates...) }
	unread := func(r *ShowRecord) *ShowRecord {
		ann := r.Bots[0]
		ann.HasStatus, ann.Role, ann.Points = false, "", 0
		return r
	}

	for _, c := range []struct {
		name      string
		record    *ShowRecord
		want      []Kind
		notJudged string
	}{
		{"right in time", out(counted(pressed(0, 2*s))), nil, ""},
		{"a wrong answer", out(counted(pressed(1, 2*s))), nil, ""},
		{"no answer", out(fate{}), nil, ""},
		{"the press was not accepted", out(fate{turn: pressed(0, 2*s)}), []Kind{WrongedLife}, ""},
		{"never saw the question", out(fate{turn: unseen}), []Kind{WrongedLife}, ""},
		{"had too little time", out(fate{turn: Turn{Choices: []int64{0}, Planned: 5 * s, Took: 5 * s, Offered: s}}), []Kind{WrongedLife}, ""},
		{"would have been wrong anyway", out(fate{turn: Turn{Choices: []int64{1}, Planned: 2 * s}}), nil, ""},
		{"accepted, and not counted", out(fate{turn: pressed(0, 2*s), isAccepted: true}), []Kind{WrongedLife, VerdictWrong, CountLost,
			AliveWrong, WinnersWrong, MoneyLost}, ""},
		{"at the very end, counted", out(counted(pressed(0, 9900*ms))), nil, ""},
		{"at the very end, not counted", out(fate{turn: pressed(0, 9900*ms), isAccepted: true}), nil, ""},
		{"just before the very end", out(fate{turn: pressed(0, 9600*ms)}), []Kind{WrongedLife}, ""},
		{"late, accepted, not counted", out(fate{turn: pressed(0, 10500*ms), isAccepted: true}), nil, ""},
		{"late and counted", out(counted(pressed(0, 10500*ms))), []Kind{Unearned}, ""},
		{"the bot pressed late", out(fate{turn: Turn{Choices: []int64{0}, Planned: 7 * s, Took: 11 * s, Offered: 10 * s}}), nil, checkLives},
		{"the generator's lag explains it", out(fate{turn: lagged(pressed(0, 7*s), 3*s), isAccepted: true}), nil, checkLives},
		{"its lag does not explain it", out(fate{turn: lagged(pressed(0, 2*s), 3*s)}), []Kind{WrongedLife}, ""},
		{"excused from a missing answer", out(fate{isExcused: true}), nil, ""},
		{"excused twice", out(excused, excused), nil, ""},
		{"excused too often to win", out(excused, excused, excused), []Kind{WrongedPrize}, ""},

		{"points by the own time", score(900, counted(pressed(0, 2*s))), nil, ""},
		{"0.3 s fewer", score(885, counted(pressed(0, 2*s))), nil, ""},
		{"0.4 s fewer", score(880, counted(pressed(0, 2*s))), []Kind{WrongedPoints}, ""},
		{"0.4 s more", score(920, counted(pressed(0, 2*s))), []Kind{Unearned}, ""},
		{"fewer by the generator's lag", score(850, counted(lagged(pressed(0, 2*s), s))), nil, checkPoints},
		{"none, because the bot pressed late", score(0, fate{turn: Turn{Choices: []int64{0}, Planned: 7 * s, Took: 11 * s, Offered: 10 * s}}),
			nil, checkPresses},
		{"fewer than its lag explains", score(800, counted(lagged(pressed(0, 2*s), s))), []Kind{WrongedPoints}, ""},
		{"one of two questions unseen", score(900, counted(pressed(0, 2*s)), fate{turn: unseen}), []Kind{WrongedPoints}, ""},
		{"excused, which costs points", score(0, excused), []Kind{WrongedPoints}, ""},
		{"the points could not be read", unread(score(900, counted(pressed(0, 2*s)))), []Kind{StatusUnread, WinnersUnknown}, ""},
		{"points for a wrong answer", score(900, counted(pressed(1, 2*s))), []Kind{Unearned}, ""},
	} {
		verdict := JudgeShow(c.record)
		judged(t, c.name, verdict.Violations, c.want)

		wantSkipped := map[string]int64{}
		if c.notJudged != "" {
			wantSkipped[c.notJudged] = 1
		}
		if fmt.Sprint(verdict.NotJudged) != fmt.Sprint(wantSkipped) || verdict.Excused != int64(min(c.record.Bots[0].Excused, 1)) {
			t.Errorf("%s: NotJudged = %v, Excused = %d, want %v and %d",
				c.name, verdict.NotJudged, verdict.Excused, wantSkipped, min(c.record.Bots[0].Excused, 1))
		}
	}
}

// After a power cut, pushes may be lost or duplicated. The final roles still show who won or lost unfairly.
func TestJudgeShow_AfterPowerCut(t *testing.T) {
	play := func(hasPowerCut bool, spoil func(ann, cid *BotRecord)) []Violation {
		r := perfectShow()
		r.HasPowerCut = hasPowerCut
		for _, b := range r.Bots {
			b.Pushes = append(b.Pushes, b.Pushes[index(b, "result", 1)])
			b.Pushes = slices.DeleteFunc(b.Pushes, func(v Received) bool { return v.Event == "verdict" })
		}
		spoil(r.Bots[0], r.Bots[2])
		return JudgeShow(r).Violations
	}

	judged(t, "no power cut", play(false, func(_, _ *BotRecord) {}), []Kind{StreamDoubled, VerdictLost})
	judged(t, "all is well", play(true, func(_, _ *BotRecord) {}), nil)
	judged(t, "an expert lost", play(true, func(ann, _ *BotRecord) { ann.Role = "eliminated" }), []Kind{WrongedPrize})
	judged(t, "a fool won", play(true, func(_, cid *BotRecord) { cid.Role = roleWinner }), []Kind{Unearned})
	judged(t, "another result", play(true, func(ann, _ *BotRecord) {
		ann.Pushes[index(ann, "result", 1)].Payload = payload.Encode(counts(2, 0, 1, 1, 1, 0))
	}), []Kind{StreamDiffers})
}

func TestRepeatedResult_DiffersOnlyByLateCheaters(t *testing.T) {
	first := showPush{event: "result", counts: []int64{2, 1}, alive: 3}
	for _, c := range []struct {
		name        string
		isForPoints bool
		counts      []int64
		alive       int64
		want        bool
	}{
		{"the cheater came", true, first.counts, 4, true},
		{"more came than there are cheaters", true, first.counts, 5, false},
		{"other answers", true, []int64{3, 1}, 4, false},
		{"an elimination show admits nobody late", false, first.counts, 4, false},
	} {
		j := showJudge{ShowRecord: &ShowRecord{Show: Show{IsForPoints: c.isForPoints}, Cheaters: make([]*CheaterRecord, 1)}}
		if got := j.isRepetition(first, showPush{event: "result", counts: c.counts, alive: c.alive}); got != c.want {
			t.Errorf("%s: isRepetition = %v, want %v", c.name, got, c.want)
		}
	}
}

func TestQuestion_MayRepeat(t *testing.T) {
	r := showOfOne("", 0, fate{turn: pressed(0, time.Second), isAccepted: true, isCounted: true})
	ann := r.Bots[0]
	ann.Pushes = slices.Insert(ann.Pushes, 0, ann.Pushes[0])
	for i := 1; i < len(ann.Pushes); i++ {
		if ann.Pushes[i].Topic == r.Topic {
			ann.Pushes[i].Offset++
		}
	}

	judged(t, "twice", JudgeShow(r).Violations, nil)
	if got, want := r.Stoppages(), []Stoppage{{Question: 1, Stopped: 1700, Longer: 2000}}; !slices.Equal(got, want) {
		t.Errorf("Stoppages = %v, want %v", got, want)
	}
}

func TestJudgeShow_SkipsRecoveryIfGeneratorLags(t *testing.T) {
	r := perfectShow()
	r.Kill = &Killed{Node: "a"}
	r.Late.P99 = 500
	for _, b := range r.Bots {
		b.Recovered = time.Minute
	}

	if verdict := JudgeShow(r); len(verdict.Violations) > 0 || verdict.NotJudged[checkRecovery] != 5 {
		t.Errorf("verdict = %+v, want no violations and 5 skipped recovery checks", verdict)
	}
}
