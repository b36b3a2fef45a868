package scenario

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"gamed/client"
	"gamed/games/trivia"
	"gamed/internal/part"
	"gamed/loadtest/check"
)

// bot is one player of a show. Its plan decides what it does, and its record stores the results.
type bot struct {
	*VirtualPlayer
	show        trivia.Show
	topic       string
	branchTopic string // the topic of the bot's branch; without branches the same
	plan        botPlan
	onPush      func(event string, q int) // called for each push of the room
	done        chan struct{}             // closed when the winners are known, or the bot cannot continue

	calls sync.WaitGroup // attempts that are running

	// The VirtualPlayer's mutex guards the fields below.
	rec          check.BotRecord
	timers       []*time.Timer // one for each question that the bot answers
	isEliminated bool
	isFinished   bool
}

// loginAndJoin logs in and joins the room. If that fails, the record says why. ctx also limits the bot's later attempts.
func (b *bot) loginAndJoin(ctx context.Context) {
	o := b.clientOptions()
	o.CallTimeout = 30 * time.Second
	o.OnPush = func(p client.Push) { b.handlePush(ctx, p) }
	if err := b.login(ctx, o); err != nil {
		b.recordFailure("log in: %v", err)
		return
	}

	var p part.Payload
	var err error
	if b.branchTopic, err = b.Branch(ctx, b.topic); err == nil {
		p, err = b.Join(ctx, b.branchTopic)
	}

	f := p.Fields()
	if err == nil && (!f.Bool("alive") || f.Text("phase") != "lobby") {
		err = fmt.Errorf("phase %q, alive %v", f.Text("phase"), f.Bool("alive"))
	}

	offset := f.Int("offset")
	if err = cmp.Or(err, f.Err()); err != nil {
		b.recordFailure("join: %v", err)
		return
	}

	b.mu.Lock()
	b.rec.Joined = uint64(offset)
	b.mu.Unlock()
}

func (b *bot) recordFailure(format string, args ...any) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.rec.Problem = fmt.Sprintf(format, args...)
	b.stopAnswering()
}

// stopAnswering closes done, and cancels the answers that have not begun. The caller holds the mutex.
func (b *bot) stopAnswering() {
	if !b.isFinished {
		b.isFinished = true
		close(b.done)
		for _, t := range b.timers {
			if t.Stop() {
				b.calls.Done()
			}
		}
	}
}

// handlePush is the client's callback. It runs for one push at a time.
func (b *bot) handlePush(ctx context.Context, p client.Push) {
	at := time.Now()
	if strings.HasPrefix(p.Topic, b.topic) { // all branches must have the same stream
		p.Topic = b.topic
	}

	f := p.Payload.Fields()
	q := int(f.IntOr("q", 0))
	if p.Topic == b.topic {
		b.onPush(p.Event, q)
	}

	b.mu.Lock()
	defer b.mu.Unlock()

	b.rec.Pushes = append(b.rec.Pushes, check.Received{Push: p, At: at})
	switch {
	case p.Topic == "" && p.Event == "verdict":
		b.isEliminated = b.isEliminated || !f.Bool("alive")
	case p.Topic != b.topic:
	case p.Event == "question" && q >= 1 && q <= len(b.show.Questions): // the judge will report another number
		if open := time.Duration(f.Int("closes_in_ms")) * time.Millisecond; !b.isFinished && open > 0 { // otherwise it is a replay
			b.scheduleAnswer(ctx, q, at, open)
		}
	case p.Event == "winners":
		b.stopAnswering()
	}
}

// scheduleAnswer plans the answer to a question. The caller holds the mutex.
//
// It starts no goroutine before the first attempt is due. All bots get a question at the same moment, and their new stacks took a fifth of
// the generator's time just when it is shortest.
func (b *bot) scheduleAnswer(ctx context.Context, q int, askedAt time.Time, openFor time.Duration) {
	question := b.show.Questions[q-1]
	attempts := b.plan.attemptsForQuestion(q, int64(question.Answer), len(question.Choices), openFor, b.isEliminated)
	if len(attempts) == 0 {
		return
	}
	b.calls.Add(1)
	b.timers = append(b.timers, b.schedule.RunAt(askedAt.Add(attempts[0].after), func() {
		defer b.calls.Done()
		b.sendAnswersWhenDue(ctx, q, askedAt, attempts)
	}))
}

// sendAnswersWhenDue makes the attempts, each when it is due.
func (b *bot) sendAnswersWhenDue(ctx context.Context, q int, askedAt time.Time, attempts []answerAttempt) {
	for i, a := range attempts {
		due := askedAt.Add(a.after)
		if !b.schedule.Wait(ctx, nil, due) {
			return
		}
		if i+1 < len(attempts) && attempts[i+1].isConcurrent {
			b.calls.Go(func() { b.sendAndRecordAnswer(ctx, q, a.choice, due) })
			continue
		}
		b.sendAndRecordAnswer(ctx, q, a.choice, due)
	}
}

// sendAndRecordAnswer sends one answer, which was due at a time, and records the result.
func (b *bot) sendAndRecordAnswer(ctx context.Context, question int, choice int64, due time.Time) {
	a := check.Answer{Q: question, Choice: choice, Sent: time.Now()}
	p, err := b.Call(ctx, b.branchTopic, "answer", part.NewMap().Int("q", int64(question)).Int("choice", choice))
	if errors.Is(ctx.Err(), context.Canceled) {
		return // the test was interrupted, which is no error of the cluster
	}

	a.Done = time.Now()
	a.Code = outcomeCode(err)
	b.schedule.Done(due, a.Code, b.Node())
	f := p.Fields()
	a.GotQ = int(f.Int("q"))
	a.Got = f.Int("choice")

	if err = cmp.Or(err, f.Err()); err != nil {
		a.GotQ = 0
		a.Err = err.Error()
	}

	b.mu.Lock()
	b.rec.Answers = append(b.rec.Answers, a)
	b.mu.Unlock()
}

// measureRecovery measures the recovery after a kill: the time until a call succeeds that was begun after it.
func (b *bot) measureRecovery(ctx context.Context, killedAt time.Time) {
	_, err := b.Call(ctx, "echo:", "probe", nil)
	b.schedule.Done(killedAt, outcomeCode(err), b.Node())
	if err == nil {
		b.mu.Lock()
		b.rec.Recovered = time.Since(killedAt)
		b.mu.Unlock()
	}
}

// recordFinalBalance reads the bot's account. When it returns, the bot also has all verdicts that were sent before the answer, because both
// take the same way.
func (b *bot) recordFinalBalance(ctx context.Context) {
	balance, err := b.fetchBalance(ctx)
	b.mu.Lock()
	defer b.mu.Unlock()
	b.rec.Balance = balance
	b.rec.HasBalance = err == nil
}

// recordClientStats completes the record with the client's own statistics.
func (b *bot) recordClientStats() {
	s := b.Stats()
	err := b.Err()
	b.mu.Lock()
	defer b.mu.Unlock()
	b.rec.Sessions = s.Sessions
	b.rec.Duplicates = s.Duplicates
	if err != nil {
		b.rec.Ended = err.Error()
	}
}

// hasAllVerdicts reports whether the bot has all verdicts that it will get: it is out, or has one for each question that it got.
func (b *bot) hasAllVerdicts() bool {
	b.mu.Lock()
	defer b.mu.Unlock()

	questions := 0
	verdicts := 0
	for _, p := range b.rec.Pushes {
		switch p.Event {
		case "question":
			questions++
		case "verdict":
			verdicts++
		}
	}
	return b.isEliminated || verdicts >= questions
}
