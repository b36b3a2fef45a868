package ops

import (
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"gamed/internal/logging"
	"gamed/internal/logging/metric"
	"gamed/internal/shard"
	"gamed/internal/shard/actor"
)

// watched stores what the watchdog and the supervisor have reported about the workers.
type watched struct {
	slow      prometheus.Counter
	exhausted atomic.Bool      // a worker has died too often, so the node drains itself
	emptied   atomic.Bool      // that drain has finished
	rare      logging.Throttle // a bug in a game may cause a line with every message

	mu   sync.Mutex // guards the fields below
	long map[string]long
}

// long is a worker that is blocked.
type long struct {
	key   string
	since time.Time
}

func (wd *watched) init(reg prometheus.Registerer, s *Service) {
	wd.long = map[string]long{}
	wd.rare.To = s.opt.Log
	group := metric.Of(reg, "actor")
	wd.slow = group.Counter("slow_handlers_total", "Messages, timers and tasks that took a worker for 100 ms or more, or up to 20 ms less.")
	group.CounterFunc("dead_letters_total", "Messages whose handler panicked.", s.dead.Total)
	group.CounterFunc("quarantines_total", "How often an entity was put into quarantine because it kept panicking.", func() uint64 {
		_, total := s.dead.Quarantined(time.Now())
		return total
	})

	group.CounterFunc("worker_restarts_total", "Workers that died outside of a handler and went on with their entities.", func() (sum uint64) {
		for _, w := range s.workers.Status() {
			sum += w.Restarts
		}
		return sum
	})

	group.GaugeFunc("quarantined", "Entities in quarantine.", func() float64 {
		list, _ := s.quarantined(time.Now())
		return float64(len(list))
	})
	group.GaugeFunc("longest_handler_seconds", "For how long the slowest of what workers are with has been seen to run; 0 below 80 ms.",
		func() float64 {
			longest := time.Duration(0)
			for _, w := range s.workers.Status() {
				longest = max(longest, w.For)
			}
			return longest.Seconds()
		})
}

// Died stores a dead letter and logs it.
func (s *Service) Died(l actor.DeadLetter) {
	l = s.dead.Add(l)
	args := []any{"key", l.Key, "what", l.What, "bytes", l.Size, "cause", l.Cause, "stack", l.Stack}
	kind := "panic "
	if !l.QuarantinedUntil.IsZero() { // it follows other panics, whose limit would hide it
		kind, args = "quarantine ", append(args, "quarantined", l.QuarantinedUntil.Sub(l.At).Round(time.Second))
	}
	s.watched.rare.Log(slog.LevelError, kind+l.What, "a handler panicked", args...)
}

// Delayed handles a report of the watchdog: a message occupies its worker for long. While one blocks its worker, the node is not ready.
func (s *Service) Delayed(d shard.Delay) {
	wd := &s.watched
	if d.Level == actor.Slow || d.Was == actor.Fine {
		wd.slow.Inc()
	}

	wd.mu.Lock()
	if d.Level >= actor.Blocked {
		wd.long[d.Worker] = long{d.Key, time.Now().Add(-d.For)}
	} else {
		delete(wd.long, d.Worker)
	}
	wd.mu.Unlock()

	args := []any{"worker", d.Worker, "key", d.Key, "what", d.What, "for", d.For.Round(time.Millisecond)}
	switch d.Level {
	case actor.Fine:
		if d.Was >= actor.Stuck {
			s.opt.Log.Info("a worker goes on", args...)
		}
	case actor.Slow:
		wd.rare.Warn("slow "+d.Key+" "+d.What, "a handler is slow", append(args, "stack", d.Stack)...)
	case actor.Stuck:
		s.opt.Log.Warn("a worker is stuck: its callers are told that it is busy", args...)
	case actor.Poisoned:
		// without other nodes, ending would lose all state; without a known command, the next owner would block too
		if d.Command == 0 || !s.cluster.HasOtherMembers() {
			return
		}
		s.core.Partitions.Poison(d.Key, d.Command)
		select {
		case s.poisoned <- fmt.Errorf("a handler of %s has not returned for %v: its stack is in the log; fix the game and start the node again",
			d.Key, actor.PoisonedAfter):
		default:
		}
	case actor.Blocked:
		s.opt.Log.Error("a worker is blocked: the node is not ready", args...)
		s.Record("worker_blocked", s.router.Self().Name, fmt.Sprintf("worker %s is blocked by %s (%s)", d.Worker, d.Key, d.What))
	}
}

// Blocked returns the reasons why the node is not ready because of its workers.
func (s *Service) Blocked() (why []string) {
	wd := &s.watched
	wd.mu.Lock()
	defer wd.mu.Unlock()

	for w, l := range wd.long {
		why = append(why, fmt.Sprintf("worker %s has been blocked by %s for %v", w, l.key, time.Since(l.since).Round(time.Second)))
	}

	slices.Sort(why)
	if wd.exhausted.Load() {
		why = append(why, "a worker died too often: the node drains itself")
	}
	return why
}

// Exhausted drains the node because one of its workers has died too often. Further calls do nothing.
func (s *Service) Exhausted(worker string, until time.Time) {
	s.opt.Log.Error("a worker died too often and rests: the node drains itself", "worker", worker, "until", until)
	if s.watched.exhausted.Swap(true) || s.ctx.Err() != nil {
		return
	}
	s.Record("worker_exhausted", s.router.Self().Name, "worker "+worker+" died too often: the node drains itself")
	s.drain(func() { s.watched.emptied.Store(true) })
}
