package ops

import (
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"gamed/internal/base/logging"
	"gamed/internal/base/logging/metric"
	"gamed/internal/shard"
	"gamed/internal/shard/actor"
)

// workerHealth stores what the watchdog and the supervisor have reported about the workers.
type workerHealth struct {
	slowHandlers prometheus.Counter
	isExhausted  atomic.Bool      // a worker has died too often, so the node drains itself
	isDrained    atomic.Bool      // that drain has finished
	rare         logging.Throttle // throttles the log, because a bug in a game may cause a line for every message

	mu      sync.Mutex // guards the fields below
	blocked map[string]blockedWorker
}

// blockedWorker is a worker that is blocked.
type blockedWorker struct {
	key   string
	since time.Time
}

func (health *workerHealth) registerMetrics(reg prometheus.Registerer, s *Service) {
	health.blocked = map[string]blockedWorker{}
	health.rare.To = s.opt.Log
	group := metric.Of(reg, "actor")
	health.slowHandlers = group.Counter("slow_handlers_total",
		"Messages, timers and tasks that occupied a worker for 100 ms or more. Some from 80 ms on are counted too.")
	group.CounterFunc("dead_letters_total", "Panics of handlers and tasks, and other errors of a game such as an oversized view.",
		s.deadLetters.Total)
	group.CounterFunc("quarantines_total", "Times that an entity was quarantined after repeated panics.", func() uint64 {
		_, total := s.deadLetters.Quarantined(time.Now())
		return total
	})

	group.CounterFunc("worker_restarts_total", "Restarts of workers that crashed outside a handler.", func() (sum uint64) {
		for _, w := range s.workers.Status() {
			sum += w.Restarts
		}
		return sum
	})

	group.GaugeFunc("quarantined", "Players and rooms that are currently quarantined after repeated panics.", func() float64 {
		list, _ := s.listQuarantined(time.Now())
		return float64(len(list))
	})
	group.GaugeFunc("fatal_handlers", "Handlers of players and rooms in the whole cluster that are quarantined because they killed a node.",
		func() float64 { return float64(len(s.diagnoseQuarantines())) })
	group.GaugeFunc("longest_handler_seconds", "Seconds since the oldest running handler began; 0 below 80 ms.",
		func() float64 {
			longest := time.Duration(0)
			for _, w := range s.workers.Status() {
				longest = max(longest, w.For)
			}
			return longest.Seconds()
		})
}

// RecordPanic stores a dead letter and logs it.
func (s *Service) RecordPanic(l actor.DeadLetter) {
	l = s.deadLetters.Add(l)
	args := []any{"key", l.Key, "what", l.What, "bytes", l.Size, "cause", l.Cause, "stack", l.Stack}
	kind := "panic "
	if !l.QuarantinedUntil.IsZero() { // throttle it separately, or the panics just before would hide it
		kind, args = "quarantine ", append(args, "quarantined", l.QuarantinedUntil.Sub(l.At).Round(time.Second))
	}
	message := "a handler panicked"
	if l.Stack == "" {
		message = "a handler failed"
	}
	s.health.rare.Log(slog.LevelError, kind+l.What, message, args...)
}

// HandleDelay handles a report of the watchdog: a message has occupied its worker for too long. While one blocks its worker, the node is
// not ready.
func (s *Service) HandleDelay(d shard.Delay) {
	health := &s.health
	if d.Level == actor.Slow || d.Was == actor.Fine {
		health.slowHandlers.Inc()
	}

	health.mu.Lock()
	if d.Level >= actor.Blocked {
		health.blocked[d.Worker] = blockedWorker{d.Key, time.Now().Add(-d.For)}
	} else {
		delete(health.blocked, d.Worker)
	}
	health.mu.Unlock()

	args := []any{"worker", d.Worker, "key", d.Key, "what", d.What, "for", d.For.Round(time.Millisecond)}
	switch d.Level {
	case actor.Fine:
		if d.Was >= actor.Stuck {
			s.opt.Log.Info("a worker has recovered", args...)
		}
	case actor.Slow:
		health.rare.Warn("slow "+d.Key+" "+d.What, "a handler is slow", append(args, "stack", d.Stack)...)
	case actor.Stuck:
		s.opt.Log.Warn("a worker is stuck: its callers are told that it is busy", args...)
	case actor.Blocked:
		s.opt.Log.Error("a worker is blocked: the node is not ready", append(args, "stack", d.Stack)...)
		s.RecordEvent("worker_blocked", s.router.Self().Name, fmt.Sprintf("worker %s is blocked by %s (%s)", d.Worker, d.Key, d.What))
	}
}

// NotReadyReasons returns the reasons why the node is not ready because of its workers.
func (s *Service) NotReadyReasons() (why []string) {
	health := &s.health
	health.mu.Lock()
	defer health.mu.Unlock()

	for w, l := range health.blocked {
		why = append(why, fmt.Sprintf("worker %s has been blocked by %s for %v", w, l.key, time.Since(l.since).Round(time.Second)))
	}

	slices.Sort(why)
	if health.isExhausted.Load() {
		why = append(why, "a worker died too often: the node drains itself")
	}
	return why
}

// HandleExhaustedWorker drains the node because one of its workers has died too often. Further calls do nothing.
func (s *Service) HandleExhaustedWorker(worker string, until time.Time) {
	s.opt.Log.Error("a worker died too often and is suspended: the node drains itself", "worker", worker, "until", until)
	if s.health.isExhausted.Swap(true) || s.ctx.Err() != nil {
		return
	}
	s.RecordEvent("worker_exhausted", s.router.Self().Name, "worker "+worker+" died too often: the node drains itself")
	s.startDrain(func() { s.health.isDrained.Store(true) })
}
