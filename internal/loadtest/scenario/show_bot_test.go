package scenario

import (
	"testing"
	"time"

	"gamed/client"
	"gamed/games/trivia"
	"gamed/internal/loadtest/check"
	"gamed/internal/loadtest/crowd"
	"gamed/internal/loadtest/report/measure"
	"gamed/internal/part"
	"gamed/internal/testkit/tier"
)

type fixedLag struct{ push, call time.Duration }

func (l fixedLag) OfPush(time.Time) time.Duration { return l.push }
func (l fixedLag) OfCall() func() time.Duration   { return func() time.Duration { return l.call } }

// newManualBot returns a bot for one question of 10 s.
func newManualBot(meter *measure.Meter, lag fixedLag) *bot {
	b := &bot{VirtualPlayer: &crowd.VirtualPlayer{}, schedule: meter.NewPlayer(), topic: "trivia:t", onPush: func(string, int) {},
		payloads: &sharedPayloads{}, lag: &lagProbe{began: time.Now()}, socketLag: lag,
		show:    trivia.Show{Questions: []trivia.Question{{Choices: []string{"a", "b"}, Seconds: 10}}},
		screens: make([]questionScreen, 1), rec: check.BotRecord{Turns: make([]check.Turn, 1)}, isEliminated: true}
	for len(b.plan.attemptsForQuestion(1, 0, 2, 10*time.Second, true)) > 0 { // the test presses, not the plan
		b.plan.seed++
	}
	return b
}

// The time that a question has waited in the socket is the player's own, and excuses no loss of points.
func TestBot_TimeCountsFromArrival(t *testing.T) {
	tier.InFakeTime(t, func(t *testing.T) {
		b := newManualBot(measure.NewMeter(nil), fixedLag{push: 5 * time.Second, call: time.Second})
		question := part.PayloadOf(part.NewMap().Int("q", 1).Int("closes_in_ms", 10_000))
		b.handlePush(t.Context(), client.Push{Topic: b.topic, Event: "question", Payload: question})
		time.Sleep(2 * time.Second)
		b.pressIfOpen(1, []answerAttempt{{}})
		b.completeTurns()

		if turn := b.rec.Turns[0]; turn.Took != 7*time.Second || turn.Offered != 10*time.Second || turn.GeneratorLag != time.Second {
			t.Errorf("turn = %+v, want Took 7s, Offered 10s and GeneratorLag 1s", turn)
		}
	})
}

func TestBot_SeesQuestionOnStage(t *testing.T) {
	tier.InFakeTime(t, func(t *testing.T) {
		b := newManualBot(measure.NewMeter(nil), fixedLag{})
		question := part.PayloadOf(part.NewMap().Int("q", 1).Int("closes_in_ms", 10_000))
		stage := part.PayloadOf(part.NewMap().Text("phase", "question").Int("q", 1).Raw("question", question))
		b.handlePush(t.Context(), client.Push{Topic: b.topic, Event: "stage", Payload: stage})
		time.Sleep(3 * time.Second)
		b.handlePush(t.Context(), client.Push{Topic: b.topic, Event: "question", Payload: question})
		b.pressIfOpen(1, []answerAttempt{{}})

		if took := b.rec.Turns[0].Took; took != 3*time.Second {
			t.Errorf("Took = %v, want the 3s since the stage", took)
		}
	})
}

// A bot's countdown is the latest that it was given, and ends with the result. Its time counts from when the question first appeared.
func TestBot_PressesOnlyDuringCountdown(t *testing.T) {
	tier.InFakeTime(t, func(t *testing.T) {
		meter := measure.NewMeter(nil)
		b := newManualBot(meter, fixedLag{})

		push := func(event string, closesInMS int64) {
			payload := part.PayloadOf(part.NewMap().Int("q", 1).Int("closes_in_ms", closesInMS))
			b.handlePush(t.Context(), client.Push{Topic: b.topic, Event: event, Payload: payload})
		}
		pressAfter := func(d time.Duration, want bool) {
			t.Helper()
			time.Sleep(d)
			if got := b.pressIfOpen(1, []answerAttempt{{}}); got != want {
				t.Errorf("after %v: pressIfOpen = %v, want %v", b.rec.Turns[0].Took, got, want)
			}
		}

		push("question", 2000)
		meter.RecordFault("stop")
		pressAfter(3*time.Second, false)
		push("question", 8000)
		push("question", 1000)
		pressAfter(2*time.Second, true)
		if took := b.screens[0].pressed.took; took != 5*time.Second {
			t.Errorf("took %v, want 5s", took)
		}

		push("result", 0)
		pressAfter(time.Second, false)
		if waited := meter.FaultWaits()[0].Histogram().Latency(); waited.Count != 1 || waited.Max < 2000 {
			t.Errorf("waits after the fault = %v, want one of at least 2 s: the result was due at 2.5 s and arrived at 5 s", waited)
		}
	})
}

func TestLagProbe_CountsOnlyNearbyLag(t *testing.T) {
	p := &lagProbe{began: time.Now()}
	for due := time.Duration(0); due < 5*time.Second; due += lagProbeEvery {
		if due >= time.Second && due < 2*time.Second { // the process is stalled
			p.arrived = append(p.arrived, 2*time.Second)
		} else {
			p.arrived = append(p.arrived, due)
		}
	}

	for at, want := range map[time.Duration]time.Duration{500 * time.Millisecond: 0, 2 * time.Second: 2 * time.Second, 3 * time.Second: 0} {
		if got := p.lagAround(p.began.Add(at)); got != want {
			t.Errorf("lagAround(%v) = %v, want %v", at, got, want)
		}
	}
}

func TestLagProbe_CountsPushesOfOtherBots(t *testing.T) {
	p := &lagProbe{began: time.Now()}
	p.recordPush(p.began.Add(6*time.Second), 5*time.Second)
	p.recordPush(p.began.Add(6*time.Second), time.Second)

	for at, want := range map[time.Duration]time.Duration{5 * time.Second: 0, 6*time.Second + lagWindow: 5 * time.Second, 7 * time.Second: 0} {
		if got := p.lagOfPush(p.began.Add(at)); got != want {
			t.Errorf("lagOfPush(%v) = %v, want %v", at, got, want)
		}
	}
}
