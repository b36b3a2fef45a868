// Package tasks runs the slow work of games, such as an HTTP request, outside the workers, so that no player waits for it.
//
//	room:  the handler calls Context.Go. When the room's state is safe, its node gives the task to Handle
//	pool:  the task waits for a free place and for its own rate limit, then runs. If it fails, the pool retries it up to Task.Tries times
//	room:  the result comes back as the answer to a call
//
// A [Pool] limits how many tasks wait, and how many run at a time.
package tasks

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime/debug"
	"slices"
	"sort"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"gamed/internal/envelope"
	"gamed/internal/logging/metric"
	"gamed/internal/part"
	"gamed/internal/shard/actor"
	"gamed/protocol"
)

// Bounds of one node.
const (
	MaxWaiting = 1024 // tasks that wait for their turn or their next try; further ones are refused
	maxRunning = 64
	maxWait    = 30 * time.Second // the longest wait for a turn; a task that would wait longer is refused
	lateness   = time.Second      // a task that has not returned so long after its timeout is left behind: it loses its place to another task
	maxLeft    = 1000             // tasks that are left behind; further ones keep their places
	closeWait  = 5 * time.Second  // how long Close waits for tasks that ignore their context
	sendTries  = 20               // tries to deliver an answer to an entity whose mailbox is full
	sendPause  = 100 * time.Millisecond
)

// Options configures a Pool.
type Options struct {
	Games map[string]*part.Game
	// Answer sends a Reply to the entity that it names.
	Answer func(e *envelope.Envelope) error
	Dead   func(l actor.DeadLetter)
	Log    *slog.Logger
	// Registerer receives the metrics; nil: there are none.
	Registerer prometheus.Registerer
}

// Pool runs the tasks of one node. Its methods may be called from any goroutine. Only Close blocks.
type Pool struct {
	opt Options
	wg  sync.WaitGroup

	mu      sync.Mutex               // guards what follows
	waiting []*job                   // the earliest first
	running []*job                   // without those that are left behind
	turns   map[*part.Task]time.Time // for tasks with a rate limit: the earliest time of the next start
	left    int                      // the number of tasks that are left behind: they still run, and nobody waits for them
	done    uint64
	timer   *time.Timer // runs pump when the next job is due; nil: not needed yet
	closed  bool
}

type job struct {
	*Start
	task   *part.Task
	failed int       // tries so far
	until  time.Time // after this time nobody waits for the result
	at     time.Time
	turn   bool // at is the turn that the task's rate limit has assigned
	ctx    context.Context
	cancel context.CancelFunc
}

// New makes a pool.
func New(opt Options) *Pool {
	p := &Pool{opt: opt, turns: map[*part.Task]time.Time{}}
	group := metric.Of(opt.Registerer, "task")
	group.GaugeFunc("waiting", "Tasks of games that wait for their turn or their next try.", func() float64 { return p.load().waiting })
	group.GaugeFunc("running", "Tasks of games that run.", func() float64 { return p.load().running })
	group.GaugeFunc("left_behind", "Tasks of games that have not returned although their time was over.",
		func() float64 { return p.load().left })
	group.CounterFunc("ended_total", "Tasks of games that ended, well or not.", func() uint64 { return p.load().done })
	return p
}

// find returns the task of this name in the topic's game, or nil.
func (p *Pool) find(topic, name string) *part.Task {
	if g, id, ok := strings.Cut(topic, ":"); ok && p.opt.Games[g] != nil {
		return part.TaskOf(p.opt.Games[g], id, name)
	}
	return nil
}

// Room implements part.Tasks. It returns nil if the pool would accept the task now, otherwise the reason why not.
func (p *Pool) Room(topic, name string) error {
	t := p.find(topic, name)
	if t == nil {
		return part.ErrNoTask
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.full(t) {
		return part.ErrTasks
	}
	return nil
}

// full reports whether the pool refuses a task now. mu is held.
func (p *Pool) full(t *part.Task) bool {
	return p.closed || len(p.waiting) >= MaxWaiting || time.Until(p.turns[t]) > maxWait
}

// Limit returns how long a task may take, with all its tries and the time that it waits before.
func (p *Pool) Limit(topic, name string) time.Duration {
	t := p.find(topic, name)
	if t == nil {
		return 0
	}
	d := maxWait
	for try := range tries(t) {
		d += timeout(t) + pause(t, try)
	}
	return d
}

// Again reports whether the next owner of its entity starts a task again.
func (p *Pool) Again(topic, name string) bool {
	t := p.find(topic, name)
	return t != nil && t.Again
}

func tries(t *part.Task) int { return min(max(t.Tries, 1), 10) }

func timeout(t *part.Task) time.Duration {
	return min(cmp.Or(max(t.Timeout, 0), 10*time.Second), time.Minute)
}

// pause returns the pause after a failed try.
func pause(t *part.Task, try int) time.Duration {
	first := cmp.Or(max(t.Pause, 0), 200*time.Millisecond)
	return min(min(first, 10*time.Second)<<try, 10*time.Second)
}

// Start queues a task. It keeps m.
func (p *Pool) Start(m *Start) {
	j := &job{Start: m, task: p.find(m.Topic, m.Name), until: time.Now().Add(p.Limit(m.Topic, m.Name))}
	switch {
	case j.task == nil:
		p.send(m, part.Failed(protocol.CodeNotFound, -1, "no such task"), 1)
	case !p.admit(j):
		p.send(m, part.Failed(protocol.CodeBusy, -1, part.ErrTasks.Error()), 1)
	}
}

func (p *Pool) admit(j *job) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.full(j.task) {
		return false
	}
	j.ctx, j.cancel = context.WithCancel(context.Background())
	p.enqueue(j, time.Now())
	p.pump()
	return true
}

// enqueue makes a job wait until this time, behind the others of that time. mu is held.
func (p *Pool) enqueue(j *job, at time.Time) {
	j.at = at
	p.waiting = slices.Insert(p.waiting, sort.Search(len(p.waiting), func(i int) bool { return p.waiting[i].at.After(at) }), j)
}

// pump starts the jobs that are due, and sets the timer for the next one. mu is held.
func (p *Pool) pump() {
	now := time.Now()
	for len(p.waiting) > 0 && len(p.running) < maxRunning && !p.waiting[0].at.After(now) {
		j := p.waiting[0]
		p.waiting = slices.Delete(p.waiting, 0, 1)
		switch {
		case now.After(j.until):
			j.cancel()
			p.done++
		case j.task.PerSecond > 0 && !j.turn:
			at := now.Add(max(p.turns[j.task].Sub(now), 0))
			p.turns[j.task] = at.Add(time.Duration(float64(time.Second) / j.task.PerSecond))
			j.turn = true
			if at.After(now) {
				p.enqueue(j, at)
				continue
			}
			fallthrough
		default:
			p.running = append(p.running, j)
			p.wg.Go(func() { p.run(j) })
		}
	}

	if len(p.waiting) == 0 || len(p.running) >= maxRunning {
		return
	}

	if in := p.waiting[0].at.Sub(now); p.timer == nil {
		p.timer = time.AfterFunc(in, func() {
			p.mu.Lock()
			defer p.mu.Unlock()
			p.pump()
		})
	} else {
		p.timer.Reset(in)
	}
}

// run does one try of a job. If the try does not return in time, run leaves it behind, and frees its place for others.
func (p *Pool) run(j *job) {
	dead := func(cause, stack string) {
		p.opt.Dead(actor.DeadLetter{At: time.Now(), Key: j.Key, What: "task " + j.Topic + " " + j.Name, Size: len(j.Arg), Cause: cause,
			Stack: stack})
	}
	a := broken
	mayRetry := false
	returned := make(chan struct{})
	ctx, cancel := context.WithTimeout(j.ctx, timeout(j.task))
	defer cancel()

	go func() {
		defer close(returned)
		a, mayRetry = Try(ctx, j.task, j.Arg, dead)
	}()
	select {
	case <-returned:
	case <-time.After(timeout(j.task) + lateness):
		if p.leaveBehind(1) {
			defer p.leaveBehind(-1)
			dead("it does not return, and is left behind", "")
			p.finish(j, tooLong, false)
			<-returned
			return
		}
		<-returned
	}
	p.finish(j, a, mayRetry)
}

// leaveBehind changes the number of tasks that are left behind, unless it would pass maxLeft.
func (p *Pool) leaveBehind(change int) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.left+change > maxLeft {
		return false
	}
	p.left += change
	return true
}

// finish ends a try. It retries the job or sends its result, unless nobody wants that any more.
func (p *Pool) finish(j *job, a part.Answer, mayRetry bool) {
	p.mu.Lock()
	p.running = slices.DeleteFunc(p.running, func(other *job) bool { return other == j })
	j.failed = j.failed + 1
	j.turn = false
	after, again := Retry(j.task, j.failed)
	isWanted := j.ctx.Err() == nil

	again = again && mayRetry && isWanted
	if again {
		p.enqueue(j, time.Now().Add(after))
	} else {
		j.cancel()
		p.done++
	}

	p.pump()
	p.mu.Unlock()
	if isWanted && !again {
		p.send(j.Start, a, sendTries)
	}
}

var (
	broken  = part.Failed(protocol.CodeInternal, -1, "the task failed")
	tooLong = part.Failed(protocol.CodeUnavailable, -1, "the task took too long")
)

// Try calls the game's function once. If the function panics, Try reports that to dead, and the task must not be retried.
func Try(ctx context.Context, t *part.Task, arg part.Payload, dead func(cause, stack string)) (a part.Answer, mayRetry bool) {
	defer func() {
		if !a.Set {
			a = broken
			dead(fmt.Sprint(cmp.Or[any](recover(), "the task ended its goroutine")), string(debug.Stack()))
		}
	}()

	out, err := t.Run(ctx, arg)
	switch {
	case err == nil:
		return part.Answer{Set: true, Code: protocol.CodeOK, Payload: out}, false
	case ctx.Err() != nil && errors.Is(err, ctx.Err()):
		return tooLong, true
	}
	return part.Failed(protocol.CodeInternal, -1, err.Error()), true
}

// send delivers the result to the entity. If all tries fail, the deadline of the entity's call ends the wait.
func (p *Pool) send(m *Start, a part.Answer, tries int) {
	for p.opt.Answer(new(envelope.NewReply(m.Key, m.Ref, a))) != nil {
		tries--
		if tries <= 0 || p.load().isClosed {
			return
		}
		time.Sleep(sendPause)
	}
}

// Stop ends a task.
func (p *Pool) Stop(m *Stop) { p.end(func(j *job) bool { return j.Key == m.Key && j.Ref == m.Ref }) }

// Cancel ends all tasks of an entity. The entity gets no answers for them.
func (p *Pool) Cancel(key string) { p.end(func(j *job) bool { return j.Key == key }) }

func (p *Pool) end(these func(j *job) bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, j := range slices.Concat(p.waiting, p.running) {
		if these(j) {
			j.cancel()
		}
	}
	before := len(p.waiting)
	p.waiting = slices.DeleteFunc(p.waiting, these)
	p.done += uint64(before - len(p.waiting))
}

// load is the state of a pool at one moment.
type load struct {
	waiting, running, left float64
	done                   uint64
	isClosed               bool
}

func (p *Pool) load() load {
	p.mu.Lock()
	defer p.mu.Unlock()
	return load{waiting: float64(len(p.waiting)), running: float64(len(p.running)), left: float64(p.left), done: p.done, isClosed: p.closed}
}

// Close ends all tasks. It waits for them for 5 s at most.
func (p *Pool) Close() {
	p.mu.Lock()
	p.closed = true
	if p.timer != nil {
		p.timer.Stop()
	}
	p.mu.Unlock()

	p.end(func(*job) bool { return true })
	ended := make(chan struct{})
	go func() {
		p.wg.Wait()
		close(ended)
	}()

	select {
	case <-ended:
	case <-time.After(closeWait):
		p.opt.Log.Warn("tasks do not end, and are left behind")
	}
}

// Retry reports whether a task is tried again after so many failed tries, and after which pause.
func Retry(t *part.Task, failed int) (after time.Duration, again bool) {
	return pause(t, failed-1), failed < tries(t)
}
