package main

import (
	"fmt"
	"testing"

	"gamed/game"
	"gamed/game/crowd"
	"gamed/game/gametest"
	"gamed/protocol"
)

const topic = "quiz:friday"

func startQuiz(t *testing.T) (w *gametest.World, ann, bob *gametest.Player) {
	w = gametest.New(t, quiz)
	ann, bob = w.Player("ann"), w.Player("bob")
	ann.OK(topic, "join", nil)
	bob.OK(topic, "join", nil)
	ann.OK(topic, "start", nil)
	return w, ann, bob
}

func choose(p *gametest.Player, choice int) answer {
	return answer{Round: p.State(topic).Text("round"), Choice: choice}
}

func finishQuestion(w *gametest.World) { w.Advance(answerTime + crowd.NetworkAllowance + resultTime) }

func wantScore(t *testing.T, p *gametest.Player, points, rank int64) {
	t.Helper()
	var last gametest.Push
	for _, push := range p.Pushes() {
		if push.Event == string(scorePush) {
			last = push
		}
	}
	if last.Int("points") != points || last.Int("rank") != rank {
		t.Errorf("the score of %s is %s, want %d points and rank %d", p.Name(), last, points, rank)
	}
}

func TestQuiz_RematchStartsFromZero(t *testing.T) {
	w, ann, bob := startQuiz(t)
	delayed := choose(bob, 1)
	for _, q := range questions {
		ann.OK(topic, "answer", choose(ann, q.Correct))
		finishQuestion(w)
	}
	wantScore(t, ann, 700, 1)
	wantScore(t, bob, 0, 2)

	ann.OK(topic, "start", nil)
	bob.Refused(protocol.CodeTooLate, topic, "answer", delayed)
	bob.OK(topic, "answer", choose(bob, 1))
	finishQuestion(w)
	wantScore(t, ann, 0, 2)
	wantScore(t, bob, 100, 1)

	var v view
	if err := ann.State(topic).Payload.Decode(&v); err != nil {
		t.Fatal(err)
	}
	if got, want := fmt.Sprint(v.Results[0].Counts, v.Best), "[0 1 0 0] [{bob  100} {ann  0}]"; got != want {
		t.Errorf("counts and leaderboard = %s, want %s", got, want)
	}
}

func TestQuiz_AnswerCountsOnceAfterCrashes(t *testing.T) {
	w, ann, _ := startQuiz(t)
	ann.OK(topic, "answer", choose(ann, 1))
	w.Crash(game.Address{Player: "ann", Topic: topic})
	w.Crash(game.Address{Topic: topic})
	ann.Refused(protocol.CodeConflict, topic, "answer", choose(ann, 2))
	ann.Refused(protocol.CodeConflict, topic, "start", nil)
	finishQuestion(w)
	wantScore(t, ann, 100, 1)
}
