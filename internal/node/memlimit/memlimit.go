// Package memlimit finds the process's memory limit, and measures for the node's budget how much of it is used.
package memlimit

import (
	"context"
	"log/slog"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"gamed/internal/base/budget"
	"gamed/internal/base/logging/metric"
	"gamed/internal/base/wait"
)

const measureInterval = wait.Tick

// Watcher compares how much memory the process uses with its [Limit].
type Watcher struct {
	limit  uint64 // in bytes; 0: no limit
	budget *budget.Budget
	group  controlGroup
}

// LogLimit logs the limit, and where it comes from.
func LogLimit(log *slog.Logger) {
	if limit := Apply(); limit.Bytes == 0 {
		log.Warn("the size of the machine's memory is unknown, so the node has no memory limit: set GOMEMLIMIT")
	} else {
		log.Info("memory limit", "mib", limit.Bytes>>20, "source", limit.Source)
	}
}

// New applies the limit, and registers the metrics.
func New(reg prometheus.Registerer) *Watcher {
	setGCPercent(gcPercent)
	limit := Apply()
	w := &Watcher{limit: limit.Bytes, budget: budget.New(limit.Bytes), group: limit.group}
	w.budget.SetUsed(w.Used())
	gauge := metric.Of(reg, "node").GaugeFunc
	gauge("memory_limit_bytes", "Memory limit in bytes, from GOMEMLIMIT or the control group, or else 3/4 of the machine's memory.",
		func() float64 { return float64(w.limit) })
	gauge("memory_used_bytes", "Bytes of memory in use: the process without its garbage, plus the kernel's memory for its sockets.",
		func() float64 { return float64(w.Used()) })
	gauge("memory_capacity_bytes", "Memory limit in bytes, as in gamed_node_memory_limit_bytes.",
		func() float64 { return float64(w.limit) })
	gauge("memory_level",
		"Memory shortage. 0: none; 1: idle entities are evicted; 2, 3: large consumers are rejected; 4: no new sessions; 5: no logins.",
		func() float64 { return float64(w.budget.OwnLevel()) })
	gauge("memory_pressure", "Logins rejected for lack of memory. 0: none; 1: those of new sessions; 2: all.",
		func() float64 { return float64(max(w.budget.OwnLevel(), budget.Critical) - budget.Critical) })
	metric.Of(reg, "node").CounterFunc("memory_refusals_total", "Calls, sessions and sockets that were rejected to save memory.",
		w.budget.Refusals)
	return w
}

// Budget returns the node's memory budget, which Watch updates with the measured usage.
func (w *Watcher) Budget() *budget.Budget { return w.budget }

// Limit returns the limit in bytes, or 0 if there is none.
func (w *Watcher) Limit() uint64 { return w.limit }

// Used measures how many bytes the process uses.
func (w *Watcher) Used() uint64 { return memoryUsed() + w.group.readSocketMemory() }

// Watch measures every 100 ms until ctx is done.
func (w *Watcher) Watch(ctx context.Context) {
	if w.limit == 0 {
		return
	}

	var wg sync.WaitGroup
	defer wg.Wait()

	wg.Go(func() { w.collectGarbageWhileTight(ctx) })
	goLimit := debug.SetMemoryLimit(-1)
	reserved := int64(0)
	for range wait.Ticks(ctx, measureInterval) {
		ofSockets := w.group.readSocketMemory()
		w.budget.SetUsed(memoryUsed() + ofSockets)

		// Socket buffers count against the control group's limit too. Lower Go's limit by their size, so that garbage leaves room for them.
		if needed := roundSocketReserve(int64(ofSockets), goLimit); needed != reserved { //nolint:gosec // below noLimit
			reserved = needed
			debug.SetMemoryLimit(goLimit - reserved)
		}
	}
}

// roundSocketReserve returns how much of Go's limit is left to sockets. It changes in steps of 2 %, because each change stops all
// goroutines.
func roundSocketReserve(ofSockets, goLimit int64) int64 {
	step := max(goLimit/50, 1)
	return min(ofSockets, goLimit/2) / step * step
}

// A forced garbage collection comes at most every minCollectPause, and takes at most one collectShare-th of the time.
const (
	minCollectPause = 2 * time.Second
	collectShare    = 50
)

// collectGarbageWhileTight forces garbage collections while memory is short, so that the measurement sees memory that was freed. A quiet
// node collects only every two minutes, and would keep evicting and shedding load until then.
func (w *Watcher) collectGarbageWhileTight(ctx context.Context) {
	cycles := []metrics.Sample{{Name: "/gc/cycles/total:gc-cycles"}}
	var lastCycle uint64
	for pause := minCollectPause; wait.Sleep(ctx, wait.AlignToTick(pause)); lastCycle = cycles[0].Value.Uint64() {
		metrics.Read(cycles)
		if w.budget.OwnLevel() == budget.Ample || cycles[0].Value.Uint64() != lastCycle {
			continue
		}

		began := time.Now()
		runtime.GC()
		pause = max(minCollectPause, collectShare*time.Since(began))
		metrics.Read(cycles)
	}
}

// memoryUsed returns the bytes that the process needs: live objects at the last garbage collection, stacks, and the runtime's own data. It
// does not count garbage: with a limit set, the runtime lets garbage grow until the limit is near, and that is no reason to reject players.
func memoryUsed() uint64 {
	s := []metrics.Sample{{Name: "/memory/classes/total:bytes"}, {Name: "/gc/heap/live:bytes"}, {Name: "/memory/classes/heap/released:bytes"},
		{Name: "/memory/classes/heap/free:bytes"}, {Name: "/memory/classes/heap/unused:bytes"}, {Name: "/memory/classes/heap/objects:bytes"}}
	metrics.Read(s)
	used := s[0].Value.Uint64() + s[1].Value.Uint64()
	for _, v := range s[2:] {
		used -= v.Value.Uint64()
	}
	return used
}
