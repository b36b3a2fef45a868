package poison

import (
	"bytes"
	"context"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"time"

	"gamed/internal/base/timing"
	"gamed/internal/base/wait"
)

const (
	watchInterval = 200 * time.Millisecond
	// probation is how long a handler that is suspected of killing a node stays under suspicion after it has first returned. One harmless run
	// does not clear it: other calls may have overtaken the retry of the fatal call, or several ticks may lie between the last replicated
	// state and the fatal one. probation is long enough for both.
	probation = 3 * time.Second
)

// Run watches for endless loops in handlers, saves the quarantines and suspicions, and keeps the reporter running, until ctx ends.
func (g *Guard) Run(ctx context.Context) {
	var background sync.WaitGroup
	defer background.Wait()

	if g.reporter != nil {
		background.Go(func() { g.reporter.supervise(ctx) })
	}
	if g.opt.Dir != "" {
		background.Go(func() { g.persist(ctx) })
	}

	var watch stopwatch
	for range wait.Ticks(ctx, watchInterval) {
		for _, a := range watch.observe(g.opt.LocalHealth.Now(), g.crumbs.activities()) {
			end := death{node: g.opt.Node, build: g.build, traceback: tracebackOf(a.goroutine)}
			m := end.mark(&a, maxStrikes, fmt.Sprintf("no return within %v", timing.HandlerLoops))
			g.Merge(m)
			g.opt.OnLoop(m)
		}
		if watch.hasNews {
			r := newReport(g.opt.Node, watch.stuck)
			g.holds.update(r)
			send(*g.peers.Load(), r)
		}

		g.holds.refresh()
		g.Merge(g.expire()...)
	}
}

// expire deletes the expired verdicts (Mark) on handlers that were suspected of killing a node. It returns new verdicts that clear the
// handlers whose probation is over.
func (g *Guard) expire() (cleared []Mark) {
	g.mu.Lock()
	defer g.mu.Unlock()

	if slices.ContainsFunc(g.Marks(), Mark.isExpired) {
		g.marks.Store(newMarkSet(slices.Clone(g.Marks())))
		wait.TrySignal(g.unsaved)
	}

	for site, at := range g.survivedAt {
		if m := g.marks.Load().get(site); !m.isOnProbation() {
			delete(g.survivedAt, site)
		} else if time.Since(at) >= probation {
			m.Strikes = 0
			cleared = append(cleared, m.withPhase(Cleared))
		}
	}
	return cleared
}

// stopwatch times single handlers. The workers' watchdog times messages, and a client can put many slow calls into one of those.
type stopwatch struct {
	stuck   []Site
	hasNews bool // stuck is not empty, or has just become empty

	observedAt time.Time
	lasted     map[runID]time.Duration
}

type runID struct{ goroutine, run uint64 }

// observe returns the handlers that have just reached timing.HandlerLoops. Call it every watchInterval.
func (s *stopwatch) observe(now time.Time, running map[uint64]activity) (loops []activity) {
	elapsed := now.Sub(s.observedAt)
	next := stopwatch{observedAt: now, lasted: map[runID]time.Duration{}}
	for goroutine, a := range running {
		id := runID{goroutine: goroutine, run: a.outerRun}
		before, isKnown := s.lasted[id]
		if !isKnown {
			next.lasted[id] = 0
			continue
		}

		next.lasted[id] = before + elapsed
		if a.isTask {
			continue
		}
		if next.lasted[id] >= timing.HandlerSuspected && len(next.stuck) < maxHeld {
			next.stuck = append(next.stuck, a.site())
		}
		if before < timing.HandlerLoops && next.lasted[id] >= timing.HandlerLoops {
			loops = append(loops, a)
		}
	}

	next.hasNews = len(s.stuck)+len(next.stuck) > 0
	*s = next
	return loops
}

// markSlow sets activity.isSlow, and returns running.
func (s *stopwatch) markSlow(running map[uint64]activity) map[uint64]activity {
	for goroutine, a := range running {
		a.isSlow = s.lasted[runID{goroutine: goroutine, run: a.outerRun}] >= timing.HandlerSuspected
		running[goroutine] = a
	}
	return running
}

func tracebackOf(goroutine uint64) traceback {
	all := make([]byte, 4<<20)
	all = all[:runtime.Stack(all, true)]
	start := bytes.Index(all, fmt.Appendf(nil, "\ngoroutine %d ", goroutine))
	if start < 0 {
		return traceback{}
	}
	return readTraceback(bytes.NewReader(all[start:]))
}
