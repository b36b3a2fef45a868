//go:build integration

package faults

import (
	"testing"
	"time"

	"gamed/client"
	"gamed/games/trivia"
	"gamed/internal/base/wait"
	"gamed/internal/loadtest/cluster"
	"gamed/internal/part"
	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
)

// quiz is a show with one question. All players know the correct answer.
type quiz struct {
	t       testing.TB
	topic   string
	open    time.Duration
	host    *client.Client
	players []*client.Client
	asked   time.Time
	opened  chan struct{} // gets the push of the question
	results chan time.Time
	alive   int64 // players not eliminated, according to the result
}

// quiz opens a show. All players are connected to the node at, which also owns the host.
func (w *world) quiz(id, at string, open time.Duration, names ...string) *quiz {
	w.t.Helper()
	q := &quiz{t: w.t, topic: "trivia:" + id, open: open, opened: make(chan struct{}, 1), results: make(chan time.Time, 1)}
	dial := func(name string, push func(client.Push)) *client.Client {
		w.t.Helper()
		c, err := client.Dial(w.t.Context(), []string{at},
			client.Options{Name: name, Dialer: w.nodes.Dial, CallTimeout: 10 * time.Second, OnPush: push})
		if err != nil {
			w.t.Fatal(err)
		}
		w.t.Cleanup(func() { _ = c.Close() }) // an error does not matter: the node may be gone
		return c
	}

	q.host = dial(w.named("host-of-"+id, at, "", playerKey), func(p client.Push) {
		if p.Topic == q.topic && p.Event == "question" && len(q.opened) == 0 {
			q.opened <- struct{}{}
		}
		if p.Topic == q.topic && p.Event == "result" {
			f := p.Payload.Fields()
			q.alive = f.Int("alive")
			q.results <- time.Now()
		}
	})

	q.call(q.host, "open", trivia.Show{Questions: []trivia.Question{{Text: "?", Choices: []string{"yes", "no"},
		Seconds: open.Seconds()}}}.Payload())
	q.call(q.host, "join", part.EmptyMap)
	for _, name := range names {
		p := dial(name, nil)
		q.call(p, "join", part.EmptyMap)
		q.players = append(q.players, p)
	}
	return q
}

func (q *quiz) call(c *client.Client, event string, payload any) {
	q.t.Helper()
	if _, err := c.Call(q.t.Context(), q.topic, event, payload); err != nil {
		q.t.Errorf("%s: %s %v after the question: %v", c.Player(), event, time.Since(q.asked), err)
	}
}

func (q *quiz) ask() {
	q.t.Helper()
	q.asked = time.Now()
	q.call(q.host, "start", part.EmptyMap)
	select { // during a stoppage the question comes later than the reply to start
	case <-q.opened:
	case <-time.After(testkit.Timeout):
		q.t.Fatalf("no question %v after the start", testkit.Timeout)
	}
}

func (q *quiz) answer() {
	q.t.Helper()
	for _, p := range q.players {
		q.call(p, "answer", part.NewMap().Int("q", 1).Int("choice", 0))
	}
}

// result waits for the result. It must contain all answers, and come soon after the question has closed.
func (q *quiz) result() {
	q.t.Helper()
	select {
	case at := <-q.results:
		took := at.Sub(q.asked)
		tier.CheckTime(q.t, "the result after the question's end", took-q.open, 3*time.Second)
		if took < q.open {
			q.t.Errorf("the result came %v after the question, which was open for %v", took, q.open)
		}
		if q.alive != int64(len(q.players)) {
			q.t.Errorf("alive in the result = %d, want %d", q.alive, len(q.players))
		}
	case <-time.After(time.Until(q.asked.Add(q.open + testkit.Timeout))):
		q.t.Errorf("no result %v after the question", time.Since(q.asked))
	}
}

// TestClockSkew_PreservesQuestionTime kills the node that asked a question. The nodes that take over have clocks that are an hour slow and
// five seconds fast. The question must still be open for exactly the announced time.
func TestClockSkew_PreservesQuestionTime(t *testing.T) {
	queue(t)
	w := run(t, -1, cluster.NodesOptions{})
	for _, n := range []struct{ name, fault string }{{"a", ""}, {"b", "clock:-1h"}, {"c", "clock:5s"}} {
		if err := w.nodes.Start(t.Context(), n.name, cluster.StartOptions{Env: []string{"GAMED_FAULT=" + n.fault}}); err != nil {
			t.Fatal(err)
		}
	}

	if err := w.nodes.AwaitHealthy(t.Context(), testkit.Deadline(fullLimit)); err != nil {
		t.Fatal(err)
	}

	var shows []*quiz
	for _, heir := range []string{"b", "c"} { // heir has the copy of the room and of the player, and takes over both
		id := w.named("show", "a", heir, func(name string) string { return "trivia/" + name })
		shows = append(shows, w.quiz(id, heir, 8*time.Second, w.named("ann", "a", heir, playerKey)))
	}
	for _, q := range shows {
		q.ask()
	}
	if _, err := w.nodes.Kill("a"); err != nil {
		t.Fatal(err)
	}

	wait.Sleep(t.Context(), time.Until(shows[0].asked.Add(3*time.Second)))
	for _, q := range shows {
		q.answer()
	}
	for _, q := range shows {
		q.result()
	}
}
