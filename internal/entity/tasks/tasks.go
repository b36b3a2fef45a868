// Package tasks runs the slow work of games, such as an HTTP request, outside the workers, so that no player waits for it.
//
//	room:  the handler calls Context.Go. When the room's state is safe, its node gives the task to Handle
//	pool:  the task waits for a free place and for its own rate limit, then runs. If it fails, the pool retries it up to Task.Tries times
//	room:  the result comes back as the answer to a call
//
// A [Pool] limits how many tasks wait, and how many run at a time.
package tasks

import (
	"container/heap"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime/debug"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"gamed/internal/entity/part"
	"gamed/internal/envelope"
	"gamed/internal/logging/metric"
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

	mu      sync.Mutex // guards what follows
	waiting queue
	jobs    map[string]map[*job]struct{} // all jobs by entity, except those left behind
	turns   map[*part.Task]time.Time     // for tasks with a rate limit: the earliest time of the next start
	running int
	left    int // the number of tasks that are left behind: they still run, and nobody waits for them
	done    uint64
	timer   *time.Timer // runs pump when the next job is due; nil: not needed yet
	closed  bool
}

type job struct {
	key    string
	ref    uint64
	what   string // topic and name, for log entries and dead letters
	task   *part.Task
	arg    part.Payload
	try    int
	until  time.Time // after this time nobody waits for the result
	at     time.Time
	turn   bool // at is the turn that the task's rate limit has assigned
	left   bool // the job is left behind
	place  int  // the place in the queue; below 0: the job runs
	ctx    context.Context
	cancel context.CancelFunc
}

// New makes a pool.
func New(opt Options) *Pool {
	p := &Pool{opt: opt, jobs: map[string]map[*job]struct{}{}, turns: map[*part.Task]time.Time{}}
	group := metric.Of(opt.Registerer, "task")
	group.GaugeFunc("waiting", "Tasks of games that wait for their turn or their next try.",
		func() float64 { n, _, _ := p.load(); return float64(n) })
	group.GaugeFunc("running", "Tasks of games that run.", func() float64 { _, n, _ := p.load(); return float64(n) })
	group.GaugeFunc("left_behind", "Tasks of games that have not returned although their time was over.", func() float64 {
		p.mu.Lock()
		defer p.mu.Unlock()
		return float64(p.left)
	})
	group.CounterFunc("ended_total", "Tasks of games that ended, well or not.", func() uint64 { _, _, n := p.load(); return n })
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
	return limit(t)
}

func limit(t *part.Task) time.Duration {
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
	if t.Timeout <= 0 {
		return 10 * time.Second
	}
	return min(t.Timeout, time.Minute)
}

// pause returns the pause after a failed try.
func pause(t *part.Task, try int) time.Duration {
	first := t.Pause
	if first <= 0 {
		first = 200 * time.Millisecond
	}
	return min(min(first, 10*time.Second)<<try, 10*time.Second)
}

// Stop ends a task.
func (p *Pool) Stop(m *Stop) { p.end(m.Key, func(j *job) bool { return j.ref == m.Ref }) }

// Start queues a task. It keeps m.Arg.
func (p *Pool) Start(m *Start) {
	t := p.find(m.Topic, m.Name)
	if t == nil {
		p.send(m.Key, m.Ref, part.Failed(protocol.CodeNotFound, -1, "no such task"), 1)
		return
	}
	j := &job{key: m.Key, ref: m.Ref, what: m.Topic + " " + m.Name, task: t, arg: m.Arg, until: time.Now().Add(limit(t))}
	j.ctx, j.cancel = context.WithCancel(context.Background())
	p.mu.Lock()
	if p.full(t) {
		p.mu.Unlock()
		j.cancel()
		p.send(j.key, j.ref, part.Failed(protocol.CodeBusy, -1, part.ErrTasks.Error()), 1)
		return
	}
	if p.jobs[j.key] == nil {
		p.jobs[j.key] = map[*job]struct{}{}
	}
	p.jobs[j.key][j] = struct{}{}
	p.enqueue(j, time.Now())
	p.mu.Unlock()
}

// run does one try of a job, and then retries the job or sends its result.
func (p *Pool) run(j *job) {
	try := j.try
	overdue := time.AfterFunc(timeout(j.task)+lateness, func() { p.leave(j, try) })
	a, again := p.try(j)
	overdue.Stop()
	p.mu.Lock()
	if j.left {
		p.left--
		p.mu.Unlock()
		return
	}
	p.running--
	j.try++
	isWanted := j.ctx.Err() == nil && !p.closed
	if again = again && isWanted && j.try < tries(j.task); again {
		p.enqueue(j, time.Now().Add(pause(j.task, j.try-1)))
	} else {
		p.forget(j)
		p.pump()
	}
	over := j.ctx.Err() != nil
	p.mu.Unlock()
	if again {
		return
	}
	j.cancel()
	if !over {
		p.send(j.key, j.ref, a, sendTries)
	}
}

// leave gives up a job whose attempt does not return, and frees its place for others.
func (p *Pool) leave(j *job, try int) {
	p.mu.Lock()
	if j.try != try || p.closed || p.left >= maxLeft {
		p.mu.Unlock()
		return
	}
	j.left = true
	p.left++
	p.running--
	p.forget(j)
	p.pump()
	over := j.ctx.Err() != nil
	p.mu.Unlock()
	p.opt.Dead(actor.DeadLetter{At: time.Now(), Key: j.key, What: "task " + j.what, Size: len(j.arg),
		Cause: "it does not return, and is left behind"})
	if j.cancel(); !over {
		p.send(j.key, j.ref, part.Failed(protocol.CodeUnavailable, -1, "the task took too long"), sendTries)
	}
}

// forget removes a job from the list of its entity. mu is held.
func (p *Pool) forget(j *job) {
	p.done++
	delete(p.jobs[j.key], j)
	if len(p.jobs[j.key]) == 0 {
		delete(p.jobs, j.key)
	}
}

// try calls the game's function. If the function panics, the task becomes a dead letter and is not retried.
func (p *Pool) try(j *job) (a part.Answer, again bool) {
	ctx, cancel := context.WithTimeout(j.ctx, timeout(j.task))
	defer cancel()
	returned := false
	defer func() {
		if returned {
			return
		}
		cause := recover()
		if cause == nil {
			cause = "the task ended its goroutine"
		}
		p.opt.Dead(actor.DeadLetter{At: time.Now(), Key: j.key, What: "task " + j.what, Size: len(j.arg), Cause: fmt.Sprint(cause),
			Stack: string(debug.Stack())})
		a, again = part.Failed(protocol.CodeInternal, -1, "the task failed"), false
	}()
	out, err := j.task.Run(ctx, j.arg)
	returned = true
	switch {
	case err == nil:
		return part.Answer{Set: true, Code: protocol.CodeOK, Payload: out}, false
	case ctx.Err() != nil && errors.Is(err, ctx.Err()):
		return part.Failed(protocol.CodeUnavailable, -1, "the task took too long"), true
	}
	return part.Failed(protocol.CodeInternal, -1, err.Error()), true
}

// send delivers the result to the entity. If all tries fail, the deadline of the entity's call ends the wait.
func (p *Pool) send(key string, ref uint64, a part.Answer, tries int) {
	for {
		err := p.opt.Answer(new(envelope.NewReply(key, ref, a)))
		if tries--; err == nil || tries <= 0 {
			return
		}
		p.mu.Lock()
		closed := p.closed
		p.mu.Unlock()
		if closed {
			return
		}
		<-time.After(sendPause)
	}
}

// Cancel ends all tasks of an entity. The entity gets no answers for them.
func (p *Pool) Cancel(key string) { p.end(key, func(*job) bool { return true }) }

func (p *Pool) end(key string, these func(j *job) bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for j := range p.jobs[key] {
		if !these(j) {
			continue
		}
		j.cancel()
		if j.place >= 0 {
			heap.Remove(&p.waiting, j.place)
			p.forget(j)
		}
	}
}

// load returns how many tasks wait, how many run, and how many have ended so far.
func (p *Pool) load() (waiting, running int, done uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.waiting), p.running, p.done
}

// Close ends all tasks. It waits for them for 5 s at most.
func (p *Pool) Close() {
	p.mu.Lock()
	p.closed = true
	if p.timer != nil {
		p.timer.Stop()
	}
	for _, jobs := range p.jobs {
		for j := range jobs {
			j.cancel()
		}
	}
	p.waiting, p.jobs = nil, map[string]map[*job]struct{}{}
	p.mu.Unlock()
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
