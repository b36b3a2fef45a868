package scenario

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"gamed/client"
	"gamed/games/trivia"
	"gamed/internal/base/wait"
	"gamed/internal/loadtest/check"
	"gamed/internal/loadtest/crowd"
	"gamed/internal/loadtest/report"
	"gamed/internal/loadtest/report/measure"
	"gamed/internal/part"
)

// bot is one player of a show. plan decides what it does, and rec stores the results for the checker.
type bot struct {
	*crowd.VirtualPlayer
	show        trivia.Show
	grace       time.Duration
	topic       string
	branchTopic string // the topic of the bot's branch; equal to topic in a show without branches
	plan        botPlan
	onPush      func(event string, q int) // called for each push of the room
	done        chan struct{}             // closed when the winners are known, or the bot cannot continue
	approvalDue chan struct{}             // the bot signals here that the show waits for the host to approve the prize
	payloads    *sharedPayloads
	lag         *lagProbe
	socketLag   socketLag

	meter    *measure.Meter
	schedule *measure.Player
	stop     <-chan struct{} // closed when the test is interrupted

	calls sync.WaitGroup // attempts that are running

	mu           sync.Mutex // guards the fields below
	rec          check.BotRecord
	timers       []*time.Timer    // one for each question that the bot answers
	screens      []questionScreen // by question, from 0
	nextPushDue  time.Time        // when the room's next push is expected without faults; zero: unknown
	isEliminated bool
	isFinished   bool
}

// socketLag is implemented by crowd.SocketLag.
type socketLag interface {
	OfPush(gotAt time.Time) time.Duration
	OfCall() (result func() time.Duration)
}

// questionScreen is what a bot's page knows about one question.
type questionScreen struct {
	appeared  time.Time // zero: not yet
	closes    time.Time // the end of the countdown
	hasResult bool
	pressed   *press // nil: not yet

	// How long the generator has held up the question and the answer; see crowd.SocketLag.
	questionLag time.Duration
	answerLag   func() time.Duration // nil until the press
}

// press is an answer that the bot has given. The bot keeps it to resend it, as the player's web page does.
type press struct {
	question int
	choice   int64
	took     time.Duration
}

// How far behind the show's schedule a push may arrive before the player counts as waiting. The server needs time to count the answers, and
// more to pay the prize.
const (
	countingTime = 500 * time.Millisecond
	payingTime   = time.Second
)

// loginAndJoin logs in and joins the room. If that fails, it stores the reason in b.rec. The context answering applies to the answers that
// the bot sends later.
func (b *bot) loginAndJoin(ctx, answering context.Context) {
	o := b.ClientOptions()
	o.CallTimeout = 24 * time.Hour // a call stays open through a fault of any length; its context ends it
	o.DialTimeout = o.CallTimeout  // a login may queue behind the whole audience
	o.OnPush = func(p client.Push) { b.handlePush(answering, p) }
	if err := b.Login(ctx, o); err != nil {
		b.recordFailure("log in: %v", err)
		return
	}

	var p client.Payload
	var err error
	if b.branchTopic, err = b.Branch(ctx, b.topic); err == nil {
		began := time.Now()
		p, err = b.Join(ctx, b.branchTopic)
		b.recordLobbyCall("join", began, err)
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

	if !b.show.HasPages {
		return
	}
	if err := b.enterNickname(ctx); err != nil {
		b.recordFailure("enter a nickname: %v", err)
	}
}

// recordLobbyCall measures a call before the first question.
func (b *bot) recordLobbyCall(event string, began time.Time, err error) {
	if wait.IsClosed(b.stop) {
		return // the test was interrupted, which is no error of the cluster
	}

	took := time.Since(began)
	b.meter.RecordCallOutsideStages(took)
	b.meter.RecordEvent(measure.Sample{Kind: measure.Call, Topic: b.topic, Event: event, Code: crowd.OutcomeCode(err), Took: took,
		IsFailed: err != nil, Err: err})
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
	if strings.HasPrefix(p.Topic, b.topic) { // all branches must send the same pushes, so record them under one topic
		p.Topic = b.topic
	}

	f := p.Payload.Fields()
	q := int(f.IntOr("q", 0))
	if p.Topic == b.topic {
		b.onPush(p.Event, q)
		p.Payload = b.payloads.intern(p.Payload)
	}

	b.mu.Lock()
	defer b.mu.Unlock()

	b.rec.Pushes = append(b.rec.Pushes, check.Received{Push: p, At: at})
	switch {
	case p.Topic == "" && p.Event == "verdict":
		b.isEliminated = !f.Bool("alive")
	case p.Topic != b.topic:
	case p.Event == "question":
		b.showQuestion(ctx, p.Payload, at)
	case p.Event == "stage" && f.Text("phase") == "question": // it precedes the push "question", and the player's page shows it
		if screen := b.screenOf(q); screen != nil && screen.appeared.IsZero() {
			b.showQuestion(ctx, f.Raw("question"), at)
		}
	case p.Event == "result":
		b.showResult(q, at)
	case p.Event == "state":
		b.showState(ctx, p.Payload, at)
	case p.Event == "stage" && f.Text("phase") == "approval":
		wait.TrySignal(b.approvalDue)
	case p.Event == "stage" && f.Text("phase") == "over", p.Event == "winners" && !b.show.HasPages: // the last push of the show
		b.recordPushWait(time.Time{})
		b.stopAnswering()
	}
}

// screenOf returns nil for a question that the show does not have. The checker reports that. The caller holds the mutex.
func (b *bot) screenOf(q int) *questionScreen {
	if q < 1 || q > len(b.screens) {
		return nil
	}
	return &b.screens[q-1]
}

// recordPushWait measures how long the bot has waited for the push that came now. The caller holds the mutex.
func (b *bot) recordPushWait(nextDue time.Time) {
	if !b.nextPushDue.IsZero() {
		b.schedule.RecordWait(b.nextPushDue)
	}
	b.nextPushDue = nextDue
}

// showQuestion starts the countdown, or extends it if the question has come before. It returns nil if the question is not open. The caller
// holds the mutex.
func (b *bot) showQuestion(ctx context.Context, question client.Payload, at time.Time) *questionScreen {
	f := question.Fields()
	q := int(f.Int("q"))
	left := time.Duration(f.Int("closes_in_ms")) * time.Millisecond
	screen := b.screenOf(q)
	if screen == nil || screen.hasResult || b.isFinished {
		return nil
	}

	// A phone would have shown the question when it arrived. So the time that it has waited for the generator is part of the player's time.
	lag := b.socketLag.OfPush(at)
	at = at.Add(-lag)
	if left > 0 && at.Add(left).After(screen.closes) {
		screen.closes = at.Add(left)
	}
	if left > 0 && screen.appeared.IsZero() {
		screen.appeared = at
		screen.questionLag = lag
		b.lag.recordPush(at.Add(lag), lag)
		b.recordPushWait(screen.closes.Add(b.grace + countingTime))
		b.scheduleAnswer(ctx, q, at)
	}
	return screen
}

// showResult ends the countdown. The caller holds the mutex.
func (b *bot) showResult(q int, at time.Time) {
	screen := b.screenOf(q)
	if screen == nil || screen.hasResult {
		return
	}

	screen.hasResult = true
	if at.Before(screen.closes) {
		screen.closes = at
	}

	next := at.Add(time.Duration(b.show.Pause*float64(time.Second)) + countingTime)
	if q == len(b.screens) {
		next = next.Add(payingTime)
	} else if b.show.Reading > 0 {
		next = next.Add(maxReadingTime)
	}
	b.recordPushWait(next)
}

// showState applies the state that replaces missed pushes, and resends an answer that a power cut has undone. The caller holds the mutex.
func (b *bot) showState(ctx context.Context, state client.Payload, at time.Time) {
	f := state.Fields()
	b.isEliminated = !f.Bool("alive")
	if f.Text("phase") == "over" {
		b.recordPushWait(time.Time{})
		b.stopAnswering()
	}
	if !f.Has("question") {
		return
	}

	screen := b.showQuestion(ctx, f.Raw("question"), at)
	if screen != nil && screen.pressed != nil && !f.Has("answer") {
		again := *screen.pressed
		b.calls.Go(func() { b.sendAndRecordAnswer(ctx, again, at) })
	}
}

// scheduleAnswer plans the answer to a question. The caller holds the mutex.
//
// It starts no goroutine before the first attempt is due. All bots get a question at the same moment, and their new stacks took a fifth of
// the generator's time just when it is busiest.
func (b *bot) scheduleAnswer(ctx context.Context, q int, appeared time.Time) {
	question := b.show.Questions[q-1]
	attempts := b.plan.attemptsForQuestion(q, int64(question.Answer), len(question.Choices), questionTime(question), b.isEliminated)
	if len(attempts) == 0 {
		return
	}
	b.calls.Add(1)
	b.timers = append(b.timers, b.schedule.RunAt(appeared.Add(attempts[0].after), func() {
		defer b.calls.Done()
		if b.pressIfOpen(q, attempts) {
			b.sendAnswersWhenDue(ctx, q, appeared, attempts)
		}
	}))
}

// pressIfOpen records the bot's press, unless its countdown has ended.
func (b *bot) pressIfOpen(q int, attempts []answerAttempt) (isPressed bool) {
	b.mu.Lock()
	defer b.mu.Unlock()

	now := time.Now()
	screen := b.screenOf(q)
	turn := &b.rec.Turns[q-1]
	turn.Took = now.Sub(screen.appeared)
	turn.IsPressed = now.Before(screen.closes) || attempts[0].ignoresCountdown
	if !turn.IsPressed {
		return false
	}

	screen.answerLag = b.socketLag.OfCall()
	isValid := func(a answerAttempt) bool { return a.choice < int64(len(b.show.Questions[q-1].Choices)) }
	screen.pressed = &press{question: q, choice: attempts[slices.IndexFunc(attempts, isValid)].choice, took: turn.Took}
	return true
}

// sendAnswersWhenDue makes the attempts, each when it is due.
func (b *bot) sendAnswersWhenDue(ctx context.Context, q int, appeared time.Time, attempts []answerAttempt) {
	b.mu.Lock()
	took := b.rec.Turns[q-1].Took
	b.mu.Unlock()

	for i, a := range attempts {
		due := appeared.Add(a.after)
		if !b.schedule.Wait(ctx, nil, due) {
			return
		}

		answer := press{question: q, choice: a.choice, took: max(took, a.after)}
		if i+1 < len(attempts) && attempts[i+1].isConcurrent {
			b.calls.Go(func() { b.sendAndRecordAnswer(ctx, answer, due) })
			continue
		}
		b.sendAndRecordAnswer(ctx, answer, due)
	}
}

// sendAndRecordAnswer sends one answer, which was due at a time, and records the result.
func (b *bot) sendAndRecordAnswer(ctx context.Context, answer press, due time.Time) {
	a := check.Answer{Q: answer.question, Choice: answer.choice, Sent: time.Now()}
	payload := client.Payload(part.NewMap().Int("q", int64(a.Q)).Int("choice", a.Choice).Int("took_ms", answer.took.Milliseconds()).Payload())
	p, err := b.Call(ctx, b.branchTopic, "answer", payload)
	if wait.IsClosed(b.stop) {
		return // the test was interrupted, which is no error of the cluster
	}

	a.Done = time.Now()
	a.Code = crowd.OutcomeCode(err)
	b.schedule.Done(due, a.Code, b.Node())
	b.meter.RecordEvent(measure.Sample{Kind: measure.Call, Topic: b.topic, Event: "answer", Code: a.Code, Took: a.Done.Sub(due),
		Sent: len(payload), Received: len(p), IsFailed: report.IsError(a.Code), Err: err})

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

// measureRecovery measures the recovery after a kill: the time until a call succeeds that was begun after it. The checker
// judges that time. After timeout it reports that the bot never recovered.
func (b *bot) measureRecovery(ctx context.Context, killedAt time.Time, timeout time.Duration) {
	ctx, stop := context.WithTimeout(ctx, timeout)
	defer stop()

	err := crowd.CheckServed(ctx, b.Client)
	b.schedule.Done(killedAt, crowd.OutcomeCode(err), b.Node())
	if err == nil {
		b.mu.Lock()
		b.rec.Recovered = time.Since(killedAt)
		b.rec.PausedInRecovery = b.meter.PausedTime(killedAt, killedAt.Add(b.rec.Recovered))
		b.mu.Unlock()
	}
}

// recordFinalBalance reads the bot's account. When it returns, the bot also has all verdicts that were sent before the reply, because both
// take the same path.
func (b *bot) recordFinalBalance(ctx context.Context) {
	balance, err := parseBalance(b.Call(ctx, "bank:", "balance", nil))
	b.mu.Lock()
	defer b.mu.Unlock()
	b.rec.Balance = balance
	b.rec.HasBalance = err == nil
}

// recordFinalStatus reads the bot's role and points.
func (b *bot) recordFinalStatus(ctx context.Context) {
	p, err := b.Call(ctx, b.branchTopic, "me", nil)
	f := p.Fields()
	b.mu.Lock()
	defer b.mu.Unlock()

	b.rec.Role = f.Text("role")
	b.rec.Points = f.Int("points")
	b.rec.Excused = int(f.IntOr("excused", 0))
	b.rec.HasStatus = err == nil && f.Err() == nil
}

// completeTurns adds to b.rec, for each question, how long the bot had to answer and how much the load generator lagged. The caller holds
// the mutex.
func (b *bot) completeTurns() {
	for i, screen := range b.screens {
		if screen.appeared.IsZero() {
			continue
		}
		turn := &b.rec.Turns[i]
		turn.Offered = screen.closes.Sub(screen.appeared)

		unmeasuredLag := b.lag.lagOfPush(screen.appeared.Add(screen.questionLag)) - screen.questionLag
		answerLag := b.lag.lagAround(screen.appeared.Add(max(turn.Took, turn.Planned)))
		if screen.answerLag != nil {
			answerLag = max(answerLag, screen.answerLag())
		}
		turn.GeneratorLag = unmeasuredLag + answerLag
	}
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

// hasAllVerdicts reports whether the bot has all verdicts that it will get: it is out, or has one for each result that it got.
func (b *bot) hasAllVerdicts() bool {
	b.mu.Lock()
	defer b.mu.Unlock()

	questions := 0
	for _, screen := range b.screens {
		if screen.hasResult {
			questions++
		}
	}

	verdicts := map[int64]bool{} // by question, because a resume repeats some
	for _, p := range b.rec.Pushes {
		if f := p.Payload.Fields(); p.Event == "verdict" {
			verdicts[f.Int("q")] = true
		}
	}
	return b.isEliminated || len(verdicts) >= questions
}
