package trivia

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"gamed/protocol"
)

func paced(pace Pace) Show {
	show := with(hallRules)
	show.Pace = pace
	show.Grace = three.Grace
	return show
}

func (h hall) isInPhaseAfter(d time.Duration, phase string) {
	h.t.Helper()
	h.Advance(d)
	h.status(`"phase":"` + phase + `"`)
}

func TestReadingTime_DelaysChoicesAndClock(t *testing.T) {
	h := open(t, paced(Pace{Reading: 3}), "ann")
	h.start()
	h.has(h.last("ann", "stage"), `"phase":"reading"`, `"text":"one?","choices":["","",""]`, `"reading_ms":3000`)
	h.lacks(h.Player("bob").OK(friday, "join", nil), `"b"`)
	h.refused(protocol.CodeTooLate, "ann", 1, 1)
	h.host.Refused(protocol.CodeConflict, friday, "next", nil)

	h.Advance(3 * time.Second)
	h.has(h.last("ann", "question"), `"choices":["a","b","c"],"closes_in_ms":10000`)
	h.answer("bob", 1, 1)
	h.result()
	h.me("bob", `"points":1000`)

	h.does("next", "{}")
	h.Stall(8 * time.Second)
	h.isInPhaseAfter(9*time.Second, "reading")
	h.does("pause", "{}")
	h.isInPhaseAfter(time.Minute, "reading")
	h.does("resume", "{}")
	h.Crash(room0)
	h.isInPhaseAfter(6*time.Second, "question")
}

func TestReadingTime_CloseEliminatesNobody(t *testing.T) {
	show := paced(Pace{Reading: 3})
	show.Kind = Elimination
	h := open(t, show, "ann")
	h.start()
	h.does("close", "{}")
	h.isInPhaseAfter(time.Second, "result")
	h.isInPhaseAfter(5*time.Second, "result")
	h.me("ann", `"role":"playing"`)
}

func TestQuestion_ClosesWhenAllAnswered(t *testing.T) {
	show := paced(Pace{ClosesWhenDone: true})
	show.Kind = Elimination
	show.Delay = 20
	h := open(t, show, "ann", "bob", "eve", "rude")
	h.start()
	h.answer("ann", 1, 1)
	h.does("ban", `{"player":"rude"}`)
	for _, name := range []string{"eve", "eve2", "eve3"} { // more answers than members
		h.join(name)
		h.answer(name, 1, 0)
		h.Player(name).OK(friday, "leave", nil)
	}
	h.Crash(part0("bob"))
	h.isInPhaseAfter(2*time.Second, "question")

	h.join("late")
	h.answer("bob", 1, 1)
	h.isInPhaseAfter(2*time.Second, "question")
	h.answer("late", 1, 0)
	h.isInPhaseAfter(time.Second, "result")
	h.status(`"counts":[4,2,0]`)

	h.does("next", "{}")
	h.Advance(time.Second)
	h.Player("bob").End() // the question waits for bob, but not for eliminated players
	h.answer("ann", 2, 0)
	h.isInPhaseAfter(2*time.Second, "question")
	h.join("bob")
	h.answer("bob", 2, 0)
	h.isInPhaseAfter(time.Second, "result")
}

func TestQuestion_WaitsOnceForUnnamedPlayer(t *testing.T) {
	h := open(t, paced(Pace{ClosesWhenDone: true}), "ann", "idle")
	h.start()
	h.answer("ann", 1, 1)
	h.isInPhaseAfter(2*time.Second, "question")
	h.isInPhaseAfter(10*time.Second, "result")

	h.does("next", "{}")
	h.answer("ann", 2, 0)
	h.isInPhaseAfter(2*time.Second, "result")

	h.Player("idle").OK(friday, "nick", nickname{"Back"})
	h.does("next", "{}")
	h.answer("ann", 3, 0)
	h.isInPhaseAfter(2*time.Second, "question")
}

func TestQuestion_StaysOpenForUncountedPlayers(t *testing.T) {
	h := open(t, paced(Pace{ClosesWhenDone: true}), "ann", "bob")
	h.start()
	h.Silence("bob")
	h.answer("ann", 1, 1)
	h.isInPhaseAfter(tallyTimeout+4*time.Second, "question")
}

func TestShow_EarlyEndHasWinners(t *testing.T) {
	show := paced(Pace{})
	show.IsFlat = true
	show.IsManual = false
	h := open(t, show, "ann", "bob")
	h.host.Refused(protocol.CodeConflict, friday, "finish", nil)
	h.start()
	h.answer("ann", 1, 1)
	h.does("finish", "{}")
	h.Advance(9 * time.Second)
	h.answer("bob", 1, 1)
	h.isInPhaseAfter(6*time.Second, "over")
	h.me("bob", `"points":1000`)
	h.holds("bob", 50)
}

func TestShuffle_PreservesCorrectAnswers(t *testing.T) {
	show := paced(Pace{Shuffles: true, ShufflesChoices: true})
	show.Questions = nil
	for i := range 10 {
		q := Question{Text: fmt.Sprint(i), Choices: []string{"no", "yes", "never", "yes"}, Answer: 1, Seconds: 10}
		if i%2 == 0 {
			q.Answers = []int{1, 3}
		}
		show.Questions = append(show.Questions, q)
	}

	h := open(t, show)
	h.start()
	var texts []string
	places := map[int]bool{}
	for range show.Questions {
		var now struct {
			Stage struct{ Question asked }
			Right []int
		}
		if err := h.does("status", "{}").Payload.Decode(&now); err != nil {
			t.Fatal(err)
		}
		texts = append(texts, now.Stage.Question.Text)
		for _, right := range now.Right {
			places[right] = true
			if now.Stage.Question.Choices[right] != "yes" {
				t.Errorf("status = %+v, want each correct answer to be yes", now)
			}
		}
		h.result()
		h.does("next", "{}")
	}

	if slices.IsSorted(texts) || len(slices.Compact(slices.Sorted(slices.Values(texts)))) != 10 || len(places) < 3 {
		t.Errorf("questions = %v, positions of correct answers = %v; want all 10 shuffled, and at least 3 positions", texts, places)
	}
}

func TestAutoClose_IgnoresTabsClosedBeforeOpening(t *testing.T) {
	h := open(t, paced(Pace{ClosesWhenDone: true}), "ann", "closed", "gone", "tunnel")
	h.Player("closed").Drop()
	h.Player("gone").End()
	h.start()
	h.Advance(time.Second)
	h.Player("tunnel").Drop()
	h.answer("ann", 1, 1)
	h.isInPhaseAfter(2*time.Second, "question")

	h.Player("tunnel").Resume()
	h.answer("tunnel", 1, 1)
	h.isInPhaseAfter(time.Second, "result")
}
