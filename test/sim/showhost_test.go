package sim

import (
	"encoding/csv"
	"fmt"
	"slices"
	"strings"
	"time"

	"gamed/game"
	"gamed/games/trivia"
	"gamed/internal/loadtest/check"
	"gamed/internal/part"
	"gamed/protocol"
)

// openRun opens the next show in the room. A host who makes rulings has entered a wrong answer, voids a question, or removes a player.
func (s *liveShow) openRun(hasRulings bool) {
	w := s.w
	kind := pick(w.rnd, trivia.Points, trivia.Elimination)
	show := trivia.Show{Prize: 1000, Pause: 0.5,
		Kind: kind, HasPages: true, HasExport: true, IsManual: hasRulings, NeedsApproval: hasRulings}
	followsPowerCut := s.record != nil && (s.record.HasPowerCut || s.record.FollowsPowerCut)
	s.record = &check.ShowRecord{Topic: s.host.topic, HasExactTimes: true, FollowsPowerCut: followsPowerCut,
		Show: check.Show{Prize: show.Prize, Grace: gracePeriod, HasPages: true, IsForPoints: kind == trivia.Points}}

	void := w.rnd.IntN(showQuestions + 1) // never all questions, or the cheaters would win too
	for i := range showQuestions {
		asked := trivia.Question{Text: "?", Choices: []string{"a", "b", "c"}, Seconds: questionTime.Seconds()}
		final := check.Question{Text: asked.Text, Choices: asked.Choices, Seconds: asked.Seconds}
		if hasRulings {
			asked.Answer = w.rnd.IntN(2)
		}
		if hasRulings && i == void {
			final.Answer = check.Void
		}
		if final.Answer != asked.Answer {
			final.Retracted = []int{asked.Answer}
		}
		show.Questions = append(show.Questions, asked)
		s.record.Show.Questions = append(s.record.Show.Questions, final)
	}

	w.logf("%s in %s, %v between the nodes: %+v", kind, s.host.topic, w.minDelay, s.record.Show.Questions)
	w.callAll("open", show, s.host)
}

// lead is the host's script. After each result it makes its rulings, and continues.
func (s *liveShow) lead(host *script) {
	command := func(event string, payload any) part.Payload {
		reply, code := host.request(s.host, s.host.topic, event, payload)
		if code != protocol.CodeOK {
			s.w.fail("the host's %s returned %s: %q", event, code, reply)
		}
		return reply
	}
	awaitStage := func(q int, phases ...string) (stage shown) {
		for !host.isStopped && (stage.Q != q || !slices.Contains(phases, stage.Phase)) {
			host.sleep(200 * time.Millisecond)
			_ = command("stage", nil).Decode(&stage) // otherwise the show does not end
		}
		return stage
	}

	for i, question := range s.record.Show.Questions {
		q := i + 1
		awaitStage(q, "result")
		if question.Retracted != nil {
			answers := slices.DeleteFunc([]int{question.Answer}, func(answer int) bool { return answer == check.Void })
			command("correct", struct {
				Q       int
				Answers []int
			}{Q: q, Answers: answers})
			awaitStage(q, "result")
		}
		if victim := s.players[i]; s.w.rnd.IntN(2) == 0 {
			victim.record.RemovedAfter = q
			command("ban", struct{ Player string }{Player: victim.name})
			awaitStage(q, "result")
		}
		command("next", nil)
	}
	if awaitStage(showQuestions, "approval", "over").Phase == "approval" {
		command("approve", nil)
	}
}

// checkOutcome completes the record, and gives it to the load tool's checker.
func (s *liveShow) checkOutcome() {
	w := s.w
	s.record.Ended = true
	s.record.Export = s.export()
	for _, c := range s.players {
		w.startScript(c.completeRecord)
	}
	w.finishScripts()
	if w.failed {
		return
	}

	if slices.ContainsFunc(s.questions[1:], func(q askedQuestion) bool { return !q.hasCounts }) {
		w.fail("no player has seen the result of a question")
	}
	s.recordCheaters()
	for _, violation := range check.JudgeShow(s.record).Violations {
		w.fail("%+v", violation)
	}
}

func (s *liveShow) export() *check.Export {
	file := new(check.Export)
	for cursor := game.Encode(nil); cursor != nil && !s.w.failed; {
		page := s.w.callAll("export", cursor, s.host)[0].Fields()
		file.CSV += page.Text("csv")
		cursor = nil
		if page.Has("next") {
			cursor = game.Payload(page.Raw("next"))
		}
	}
	return file
}

// recordCheaters takes the answers of the cheaters from the export, because they do not read their replies.
func (s *liveShow) recordCheaters() {
	rows, _ := csv.NewReader(strings.NewReader(s.record.Export.CSV)).ReadAll() // the checker reports a malformed file
	for i := range showCheaters {
		record := &check.CheaterRecord{Name: fmt.Sprint("cheater", i)}
		s.record.Cheaters = append(s.record.Cheaters, record)
		row := slices.IndexFunc(rows, func(row []string) bool { return row[0] == record.Name })
		for q := 1; q <= showQuestions && row >= 0; q++ {
			isStored := rows[row][slices.Index(rows[0], fmt.Sprintf("q%d_answer", q))] != ""
			record.Answers = append(record.Answers, check.CheaterAnswer{Q: q, Choice: 2, Sent: s.w.began, IsStored: isStored})
		}
	}
}
