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
	*Visitor
	show  trivia.Show
	topic string
	own   string // the topic of the bot's branch; without branches the same
	plan  plan
	heard func(event string, q int) // called for each push of the room
	over  chan struct{}             // closed when the winners are known, or the bot cannot continue

	calls sync.WaitGroup // attempts that are running

	// The visitor's mutex guards the fields below.
	rec      check.BotRecord
	timers   []*time.Timer // one for each question that the bot answers
	out      bool
	finished bool
}

// join logs in and joins the room. If that fails, the record says why. ctx also limits the bot's later attempts.
func (b *bot) join(ctx context.Context) {
	o := b.options()
	o.CallTimeout = 30 * time.Second
	o.OnPush = func(p client.Push) { b.pushed(ctx, p) }
	if err := b.login(ctx, o); err != nil {
		b.fail("log in: %v", err)
		return
	}

	var p part.Payload
	var err error
	if b.own, err = b.Branch(ctx, b.topic); err == nil {
		p, err = b.Join(ctx, b.own)
	}

	f := p.Fields()
	if err == nil && (!f.Bool("alive") || f.Text("phase") != "lobby") {
		err = fmt.Errorf("phase %q, alive %v", f.Text("phase"), f.Bool("alive"))
	}

	offset := f.Int("offset")
	if err = cmp.Or(err, f.Err()); err != nil {
		b.fail("join: %v", err)
		return
	}

	b.mu.Lock()
	b.rec.Joined = uint64(offset)
	b.mu.Unlock()
}

func (b *bot) fail(format string, args ...any) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.rec.Problem = fmt.Sprintf(format, args...)
	b.finish()
}

// finish closes over, and cancels the answers that have not begun. The caller holds the mutex.
func (b *bot) finish() {
	if !b.finished {
		b.finished = true
		close(b.over)
		for _, t := range b.timers {
			if t.Stop() {
				b.calls.Done()
			}
		}
	}
}

// pushed is the client's callback. It runs for one push at a time.
func (b *bot) pushed(ctx context.Context, p client.Push) {
	at := time.Now()
	if strings.HasPrefix(p.Topic, b.topic) { // all branches must have the same stream
		p.Topic = b.topic
	}

	f := p.Payload.Fields()
	q := int(f.IntOr("q", 0))
	if p.Topic == b.topic {
		b.heard(p.Event, q)
	}

	b.mu.Lock()
	defer b.mu.Unlock()

	b.rec.Pushes = append(b.rec.Pushes, check.Received{Push: p, At: at})
	switch {
	case p.Topic == "" && p.Event == "verdict":
		b.out = b.out || !f.Bool("alive")
	case p.Topic != b.topic:
	case p.Event == "question" && q >= 1 && q <= len(b.show.Questions): // the judge will report another number
		if open := time.Duration(f.Int("closes_in_ms")) * time.Millisecond; !b.finished && open > 0 { // otherwise it is a replay
			b.schedule(ctx, q, at, open)
		}
	case p.Event == "winners":
		b.finish()
	}
}

// schedule plans the answer to a question. The caller holds the mutex.
//
// It starts no goroutine before the first attempt is due. All bots get a question at the same moment, and their new stacks took a fifth of
// the generator's time just when it is shortest.
func (b *bot) schedule(ctx context.Context, q int, asked time.Time, open time.Duration) {
	question := b.show.Questions[q-1]
	attempts := b.plan.attempts(q, int64(question.Answer), len(question.Choices), open, b.out)
	if len(attempts) == 0 {
		return
	}
	b.calls.Add(1)
	b.timers = append(b.timers, b.turns.At(asked.Add(attempts[0].after), func() {
		defer b.calls.Done()
		b.answer(ctx, q, asked, attempts)
	}))
}

// answer makes the attempts, each when it is due.
func (b *bot) answer(ctx context.Context, q int, asked time.Time, attempts []attempt) {
	for i, a := range attempts {
		due := asked.Add(a.after)
		if !b.turns.Wait(ctx, nil, due) {
			return
		}
		if i+1 < len(attempts) && attempts[i+1].together {
			b.calls.Go(func() { b.try(ctx, q, a.choice, due) })
			continue
		}
		b.try(ctx, q, a.choice, due)
	}
}

// try sends one answer, which was due at a time, and records the result.
func (b *bot) try(ctx context.Context, q int, choice int64, due time.Time) {
	a := check.Answer{Q: q, Choice: choice, Sent: time.Now()}
	p, err := b.Call(ctx, b.own, "answer", part.NewMap().Int("q", int64(q)).Int("choice", choice))
	if errors.Is(ctx.Err(), context.Canceled) {
		return // the test was interrupted, which is no error of the cluster
	}

	a.Done, a.Code = time.Now(), outcome(err)
	b.turns.Done(due, a.Code, b.Node())
	f := p.Fields()
	a.GotQ, a.Got = int(f.Int("q")), f.Int("choice")

	if err = cmp.Or(err, f.Err()); err != nil {
		a.GotQ, a.Err = 0, err.Error()
	}

	b.mu.Lock()
	b.rec.Answers = append(b.rec.Answers, a)
	b.mu.Unlock()
}

// probe measures the recovery after a kill: the time until a call succeeds that was begun after it.
func (b *bot) probe(ctx context.Context, killed time.Time) {
	_, err := b.Call(ctx, "echo:", "probe", nil)
	b.turns.Done(killed, outcome(err), b.Node())
	if err == nil {
		b.mu.Lock()
		b.rec.Recovered = time.Since(killed)
		b.mu.Unlock()
	}
}

// readBalance reads the bot's account. When it returns, the bot also has all verdicts that were sent before the answer, because both take
// the same way.
func (b *bot) readBalance(ctx context.Context) {
	balance, err := b.balance(ctx)
	b.mu.Lock()
	defer b.mu.Unlock()
	b.rec.Balance = balance
	b.rec.HasBalance = err == nil
}

// count completes the record with the client's own statistics.
func (b *bot) count() {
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

// hasVerdicts reports whether the bot has all verdicts that it will get: it is out, or has one for each question that it got.
func (b *bot) hasVerdicts() bool {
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
	return b.out || verdicts >= questions
}
