// Package tasks runs the slow work of games, such as an HTTP request, outside the workers, so that no player waits for it.
//
//	room:  the handler calls game.Task.Start. When the store has the room's state, its node gives the task to Pool.Start
//	pool:  the task waits for a free slot and for its own rate limit, then runs. If it fails, it is retried; see Task.MaxAttempts
//	room:  the result comes back as the answer to a call
//
// A [Pool] limits how many tasks of each kind wait, and how many run at a time. So a service that hangs stops only the tasks that call it.
// An entity gets another slot only while it holds fewer slots than are free, so a greedy one leaves half of them to the others (Choudhury
// and Hahne, "Dynamic queue length thresholds", 1998).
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

	"gamed/internal/base/logging"
	"gamed/internal/base/logging/metric"
	"gamed/internal/base/retry"
	"gamed/internal/base/sched"
	"gamed/internal/base/wait"
	"gamed/internal/entity/handlers"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard/actor"
	"gamed/internal/shard/poison"
	"gamed/protocol"
)

// Bounds of one kind of task on one node.
const (
	MaxWaiting   = 1024 // tasks that wait for their turn or a retry; further ones are rejected
	maxRunning   = 64
	maxWait      = 30 * time.Second // the longest wait for a turn; a task that would wait longer is rejected
	abandonGrace = time.Second      // a task that has not returned this long after its timeout is abandoned: its slot goes to another task
	maxAbandoned = 1000             // limit on abandoned tasks; further overdue tasks keep their slots
	closeWait    = 5 * time.Second  // how long Close waits for tasks that ignore their context
	sendTries    = 20               // attempts to deliver a reply to an entity whose mailbox is full
	sendPause    = 100 * time.Millisecond
)

// Options configures a Pool.
type Options struct {
	Games map[string]*part.Game
	// Answer sends a Reply to the entity that it names.
	Answer       func(e *envelope.Envelope) error
	OnDeadLetter func(l actor.DeadLetter)
	Log          *slog.Logger
	// Registerer receives the metrics; nil: there are none.
	Registerer prometheus.Registerer
	Handlers   *handlers.Registry // nil: the pool creates its own registry
	Guard      *poison.Guard      // may be nil
}

// Pool runs the tasks of one node. It is safe for concurrent use. Only Close blocks.
type Pool struct {
	opt Options
	wg  sched.WaitGroup

	errorLog logging.Throttle

	mu        sync.Mutex               // guards what follows, and the queues
	queues    []*queue                 // in the order of their first use
	nextStart map[*part.Task]time.Time // for tasks with a rate limit: the earliest time of the next start
	ended     uint64
	isClosed  bool
}

// queue is the bulkhead of one kind of task.
type queue struct {
	handler   *handlers.Info
	waiting   []*job      // the earliest first
	running   []*job      // without those that are abandoned
	abandoned int         // the number of tasks that are abandoned: they still run, and nobody waits for them
	timer     *time.Timer // runs startDueJobs when the next job is due; nil: not needed yet
}

type job struct {
	*Start
	stopwatch   handlers.Stopwatch
	queue       *queue
	task        *part.Task
	tries       int       // attempts so far
	deadline    time.Time // after this time nobody waits for the result
	startAt     time.Time
	hasRateSlot bool // startAt is the turn that the task's rate limit has assigned
	ctx         context.Context
	cancel      context.CancelFunc
}

// New creates a pool.
func New(opt Options) *Pool {
	opt.Handlers = cmp.Or(opt.Handlers, handlers.NewRegistry(nil))
	p := &Pool{opt: opt, errorLog: logging.Throttle{To: opt.Log}, nextStart: map[*part.Task]time.Time{}}
	group := metric.Of(opt.Registerer, "task")
	group.GaugeFunc("waiting", "Game tasks that are queued or waiting for a retry.", func() float64 { return p.stats().waiting })
	group.GaugeFunc("running", "Game tasks that are running.", func() float64 { return p.stats().running })
	group.GaugeFunc("left_behind", "Game tasks that ignored their timeout and still run. Nobody waits for their result.",
		func() float64 { return p.stats().abandoned })
	group.CounterFunc("ended_total", "Game tasks that finished, with or without an error.", func() uint64 { return p.stats().ended })
	if opt.Registerer != nil {
		opt.Registerer.MustRegister(metric.Collector(p.collectQueues, tasksByKind))
	}
	return p
}

var tasksByKind = prometheus.NewDesc("gamed_game_tasks", "Tasks of one kind that are waiting, running or abandoned.",
	[]string{"game", "part", "task", "state"}, nil)

func (p *Pool) collectQueues(to chan<- prometheus.Metric) {
	var gauges []prometheus.Metric
	p.mu.Lock()
	for _, q := range p.queues {
		gauge := func(state string, count int) prometheus.Metric {
			id := q.handler.ID
			return prometheus.MustNewConstMetric(tasksByKind, prometheus.GaugeValue, float64(count), id.Game, id.PartName(), id.Name, state)
		}
		gauges = append(gauges, gauge("waiting", len(q.waiting)), gauge("running", len(q.running)), gauge("abandoned", q.abandoned))
	}
	p.mu.Unlock()

	for _, gauge := range gauges {
		sched.Block(func() { to <- gauge })
	}
}

// findTask returns the task of this name in the topic's game, or nil.
func (p *Pool) findTask(topic, name string) *part.Task {
	if g, id, ok := strings.Cut(topic, ":"); ok && p.opt.Games[g] != nil {
		return part.TaskOf(p.opt.Games[g], id, name)
	}
	return nil
}

// queueOf returns the queue of a task that exists. Package game puts "room/" or "player/" in front of its name. mu is held.
func (p *Pool) queueOf(topic, name string) *queue {
	game, _, _ := strings.Cut(topic, ":")
	name, isRoom := strings.CutPrefix(strings.TrimPrefix(name, "player/"), "room/")
	id := handlers.ID{Kind: part.OnTask, Name: name, Game: p.opt.Games[game].Name, IsRoom: isRoom}
	for _, q := range p.queues {
		if q.handler.ID == id {
			return q
		}
	}

	q := &queue{handler: p.opt.Handlers.Get(id)}
	p.queues = append(p.queues, q)
	return q
}

// Room implements part.Tasks. It returns nil if the pool would accept the task now, otherwise the reason why not.
func (p *Pool) Room(owner part.Address, name string) error {
	t := p.findTask(owner.Topic, name)
	if t == nil {
		return part.ErrNoTask
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.isFullFor(p.queueOf(owner.Topic, name), envelope.KeyOf(owner), t) {
		return part.ErrTasks
	}
	return nil
}

// isFullFor reports whether the pool rejects a task of an entity now. mu is held.
func (p *Pool) isFullFor(q *queue, key string, task *part.Task) bool {
	return p.isClosed || hasItsShare(key, q.waiting, MaxWaiting) || time.Until(p.nextStart[task]) > maxWait
}

// hasItsShare reports whether an entity holds as many jobs as there are free slots.
func hasItsShare(key string, jobs []*job, places int) bool {
	own := 0
	for _, j := range jobs {
		if j.Key == key {
			own++
		}
	}
	return own >= places-len(jobs)
}

// MaxDuration returns how long a task may take, including all attempts and waiting time.
func (p *Pool) MaxDuration(topic, name string) time.Duration {
	t := p.findTask(topic, name)
	if t == nil {
		return 0
	}
	d := maxWait
	for try := range maxTries(t) {
		d += tryTimeout(t) + retryDelay(t, try)
	}
	return d
}

// RestartsAfterMove reports whether the next owner of its entity restarts a task.
func (p *Pool) RestartsAfterMove(topic, name string) bool {
	t := p.findTask(topic, name)
	return t != nil && t.RestartOnFailover
}

func maxTries(t *part.Task) int { return min(max(t.MaxAttempts, 1), 10) }

func tryTimeout(t *part.Task) time.Duration {
	return min(cmp.Or(max(t.Timeout, 0), 10*time.Second), time.Minute)
}

// retryDelay returns the backoff after a failed attempt.
func retryDelay(t *part.Task, try int) time.Duration {
	first := cmp.Or(max(t.Backoff, 0), 200*time.Millisecond)
	return retry.Backoff{Min: first, Max: 10 * time.Second}.Delay(try)
}

// Start queues a task. It retains m.
func (p *Pool) Start(m *Start) {
	j := &job{Start: m, task: p.findTask(m.Topic, m.Name), deadline: time.Now().Add(p.MaxDuration(m.Topic, m.Name))}
	switch {
	case j.task == nil:
		p.sendResult(m, part.Failed(protocol.CodeNotFound, -1, "no such task"), 1)
	case !p.enqueueUnlessFull(j):
		p.sendResult(m, part.Failed(protocol.CodeBusy, -1, part.ErrTasks.Error()), 1)
	}
}

func (p *Pool) enqueueUnlessFull(j *job) (isQueued bool) {
	p.mu.Lock()
	defer p.mu.Unlock()

	q := p.queueOf(j.Topic, j.Name)
	j.queue = q
	if p.isFullFor(q, j.Key, j.task) {
		return false
	}
	j.ctx, j.cancel = context.WithCancel(context.Background())
	q.enqueueAt(j, time.Now())
	p.startDueJobs(q)
	return true
}

// enqueueAt makes a job wait until this time, behind the others of that time. mu is held.
func (q *queue) enqueueAt(j *job, at time.Time) {
	j.startAt = at
	q.waiting = slices.Insert(q.waiting, sort.Search(len(q.waiting), func(i int) bool { return q.waiting[i].startAt.After(at) }), j)
}

// startDueJobs starts the jobs that are due, and sets the timer for the next one. mu is held.
func (p *Pool) startDueJobs(q *queue) {
	now := time.Now()
	next := 0 // the jobs before this index are skipped: their entities hold their share of slots
	for next < len(q.waiting) && len(q.running) < maxRunning && !q.waiting[next].startAt.After(now) {
		j := q.waiting[next]
		if hasItsShare(j.Key, q.running, maxRunning) {
			next++
			continue
		}

		q.waiting = slices.Delete(q.waiting, next, next+1)
		switch {
		case now.After(j.deadline):
			j.cancel()
			p.ended++
		case j.task.PerSecond > 0 && !j.hasRateSlot:
			at := now.Add(max(p.nextStart[j.task].Sub(now), 0))
			p.nextStart[j.task] = at.Add(time.Duration(float64(time.Second) / j.task.PerSecond))
			j.hasRateSlot = true
			if at.After(now) {
				q.enqueueAt(j, at)
				continue
			}
			fallthrough
		default:
			q.running = append(q.running, j)
			p.wg.Go(func() { p.runOneTry(j) })
		}
	}

	if next == len(q.waiting) || len(q.running) >= maxRunning {
		return
	}

	if in := q.waiting[next].startAt.Sub(now); q.timer == nil {
		q.timer = sched.AfterFunc(in, func() {
			p.mu.Lock()
			defer p.mu.Unlock()
			p.startDueJobs(q)
		})
	} else {
		q.timer.Reset(in)
	}
}

// runOneTry runs one attempt of a job. If the attempt does not return in time, it is abandoned, which frees its slot for others.
func (p *Pool) runOneTry(j *job) {
	reportDeadLetter := func(cause, stack string) {
		p.opt.OnDeadLetter(actor.DeadLetter{At: time.Now(), Key: j.Key, What: "task " + j.Topic + " " + j.Name, Size: len(j.Arg), Cause: cause,
			Stack: stack})
	}
	handler := j.queue.handler
	a := taskFailed
	var failure error
	returned := make(chan struct{})
	ctx, cancel := context.WithTimeout(j.ctx, tryTimeout(j.task))
	defer cancel()

	j.stopwatch.Start(handler, true)
	sched.Go(func() {
		defer close(returned)
		pass, isAdmitted := p.opt.Guard.Enter(&poison.Thread{IsTask: true}, poison.Site{Handler: handler.Name, Entity: j.Key})
		defer pass.Leave()
		if isAdmitted {
			a, failure = Try(ctx, j.task, j.Arg, reportDeadLetter)
		}
		if failure != nil && j.ctx.Err() == nil {
			p.errorLog.Warn(handler.Name, "a task failed", "handler", handler.Name, "key", j.Key, "err", failure)
		}
	})
	// The grace period has its own timer, so that a task still gets it when the whole process was paused beyond the timeout.
	hasReturned := wait.ForClose(returned, tryTimeout(j.task)) || wait.ForClose(returned, abandonGrace)
	if !hasReturned && p.tryAdjustAbandonedTaskCount(j.queue, 1) {
		defer p.tryAdjustAbandonedTaskCount(j.queue, -1)
		reportDeadLetter("the task did not return, and was abandoned", "")
		p.retryOrCompleteJob(j, taskTimedOut, false)
		sched.Await(returned, nil, nil)
		return
	}

	sched.Await(returned, nil, nil)
	p.retryOrCompleteJob(j, a, failure != nil)
}

// tryAdjustAbandonedTaskCount changes the number of tasks that are abandoned, unless it would exceed maxAbandoned.
func (p *Pool) tryAdjustAbandonedTaskCount(q *queue, delta int) (isWithinLimit bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if q.abandoned+delta > maxAbandoned {
		return false
	}
	q.abandoned += delta
	return true
}

func (p *Pool) recordTry(j *job, a part.Reply) {
	took := j.stopwatch.Stop(j.queue.handler, a.Code)
	subject := handlers.Subject{Room: j.Topic}
	if player, ok := envelope.PlayerOf(j.Key); ok {
		subject = handlers.Subject{Player: player}
	}
	p.opt.Handlers.Traces.Add(subject, handlers.Record{Handler: j.queue.handler.Name, Topic: j.Topic, Took: took, Code: a.Code, Text: a.Text})
}

// retryOrCompleteJob finishes an attempt. It retries the job or sends its result, unless nobody wants that any more.
func (p *Pool) retryOrCompleteJob(j *job, a part.Reply, mayRetry bool) {
	p.recordTry(j, a)
	p.mu.Lock()
	q := j.queue
	q.running = slices.DeleteFunc(q.running, func(other *job) bool { return other == j })
	j.tries++
	j.hasRateSlot = false
	after, willRetry := ShouldRetry(j.task, j.tries)
	isWanted := j.ctx.Err() == nil

	willRetry = willRetry && mayRetry && isWanted
	if willRetry {
		q.enqueueAt(j, time.Now().Add(after))
	} else {
		j.cancel()
		p.ended++
	}

	p.startDueJobs(q)
	p.mu.Unlock()
	if isWanted && !willRetry {
		p.sendResult(j.Start, a, sendTries)
	}
}

var (
	taskFailed   = part.Failed(protocol.CodeInternal, -1, "the task failed")
	taskTimedOut = part.Failed(protocol.CodeUnavailable, -1, "the task timed out")
)

// Try calls the game's function once. It returns the function's error, after which the task may be retried. After a panic it calls
// reportDeadLetter instead. The reply includes the error's text only for a part.TaskRefusal, because other errors often contain a URL with
// a secret key.
func Try(ctx context.Context, t *part.Task, arg part.Payload, reportDeadLetter func(cause, stack string)) (a part.Reply, _ error) {
	defer func() {
		if !a.Set {
			a = taskFailed
			reportDeadLetter(fmt.Sprint(cmp.Or[any](recover(), "the task exited its goroutine without returning")), string(debug.Stack()))
		}
	}()

	out, err := t.Run(ctx, arg)
	switch {
	case err == nil:
		return part.Reply{Set: true, Code: protocol.CodeOK, Payload: out}, nil
	case ctx.Err() != nil && errors.Is(err, ctx.Err()):
		return taskTimedOut, err
	}
	if refusal, ok := errors.AsType[part.TaskRefusal](err); ok {
		return part.Failed(protocol.CodeInternal, -1, string(refusal)), err
	}
	return taskFailed, err
}

// sendResult delivers the result to the entity. If all attempts fail, the deadline of the entity's call ends the wait.
func (p *Pool) sendResult(m *Start, a part.Reply, maxSendTries int) {
	for p.opt.Answer(new(envelope.NewReply(m.Key, m.Ref, a))) != nil {
		maxSendTries--
		if maxSendTries <= 0 || p.stats().isClosed {
			return
		}
		sched.Sleep(sendPause)
	}
}

// Stop cancels a task.
func (p *Pool) Stop(m *Stop) {
	p.cancelJobs(func(j *job) bool { return j.Key == m.Key && j.Ref == m.Ref })
}

// Cancel cancels all tasks of an entity. The entity gets no replies for them.
func (p *Pool) Cancel(key string) { p.cancelJobs(func(j *job) bool { return j.Key == key }) }

func (p *Pool) cancelJobs(matches func(j *job) bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, q := range p.queues {
		for _, j := range slices.Concat(q.waiting, q.running) {
			if matches(j) {
				j.cancel()
			}
		}
		before := len(q.waiting)
		q.waiting = slices.DeleteFunc(q.waiting, matches)
		p.ended += uint64(before - len(q.waiting))
	}
}

// poolStats is the state of a pool at one moment.
type poolStats struct {
	waiting, running, abandoned float64
	ended                       uint64
	isClosed                    bool
}

func (p *Pool) stats() poolStats {
	p.mu.Lock()
	defer p.mu.Unlock()

	sum := poolStats{ended: p.ended, isClosed: p.isClosed}
	for _, q := range p.queues {
		sum.waiting += float64(len(q.waiting))
		sum.running += float64(len(q.running))
		sum.abandoned += float64(q.abandoned)
	}
	return sum
}

// Close cancels all tasks, and waits up to 5 s for them to return.
func (p *Pool) Close() {
	p.mu.Lock()
	p.isClosed = true
	for _, q := range p.queues {
		if q.timer != nil {
			q.timer.Stop()
		}
	}
	p.mu.Unlock()

	p.cancelJobs(func(*job) bool { return true })
	ended := make(chan struct{})
	sched.Go(func() {
		p.wg.Wait()
		close(ended)
	})

	if !wait.ForClose(ended, closeWait) {
		p.opt.Log.Warn("tasks did not finish, and are abandoned")
	}
}

// ShouldRetry reports whether to retry a task after failedTries failed attempts, and with what delay.
func ShouldRetry(t *part.Task, failedTries int) (after time.Duration, willRetry bool) {
	return retryDelay(t, failedTries-1), failedTries < maxTries(t)
}
