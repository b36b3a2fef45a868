// Package memlimit tells the player port when the process is close to its memory limit.
package memlimit

import (
	"context"
	"math"
	"os"
	"path"
	"runtime/debug"
	"runtime/metrics"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"gamed/internal/listener"
	"gamed/internal/logging/metric"
	"gamed/internal/wait"
)

// Thresholds, in percent of the memory limit. From memoryHigh on, the node accepts no new sessions; from memoryFull on, it accepts no
// logins at all.
const (
	memoryHigh = 85
	memoryFull = 95
	// Go's own limit, when only the control group sets one: the garbage collector then works harder before the kernel kills the process
	goLimitPercent  = 90
	measureInterval = 250 * time.Millisecond
)

// Watcher compares how much memory the process uses with its limit: GOMEMLIMIT or the limit of its control group, whichever is smaller.
// Without a limit there is never pressure.
type Watcher struct {
	limit    uint64 // in bytes; 0: no limit
	readUsed func() uint64
	lastUsed atomic.Uint64 // in bytes, at the last measurement
	level    atomic.Uint32
}

// gcPercent replaces Go's 100, unless GOGC is set. A node's heap is mostly players that stay, so it needs less room for garbage. That saves
// a fifth of the heap, and costs 1 to 2 % of the CPU time.
const gcPercent = 60

// New finds the limit and registers the metrics. If only the control group has a limit, it sets one for Go too.
func New(reg prometheus.Registerer) *Watcher {
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(gcPercent)
	}

	limit, stat := memoryLimit(debug.SetMemoryLimit(-1), "/sys/fs/cgroup", "/proc/self/cgroup")
	w := &Watcher{limit: limit, readUsed: func() uint64 { return memoryUsed() + socketMemory(stat) }}
	// the group's limit is for the whole process, and Go does not read it by itself
	if debug.SetMemoryLimit(-1) == math.MaxInt64 && w.limit > 0 {
		debug.SetMemoryLimit(int64(w.limit / 100 * goLimitPercent))
	}

	w.measurePressure()
	gauge := metric.Of(reg, "node").GaugeFunc
	gauge("memory_limit_bytes", "What the process may use, by GOMEMLIMIT or its control group; 0: no limit.",
		func() float64 { return float64(w.limit) })
	gauge("memory_used_bytes", "What the process uses of it, garbage apart, and what the kernel holds for its sockets.",
		func() float64 { return float64(w.lastUsed.Load()) })
	gauge("memory_pressure", "0: none; 1: no new sessions; 2: no logins.", func() float64 { return float64(w.level.Load()) })
	return w
}

// Pressure returns the present level. The listener asks for it at each HELLO.
func (w *Watcher) Pressure() listener.Pressure { return listener.Pressure(w.level.Load()) }

// Limit returns the limit in bytes, or 0 if there is none.
func (w *Watcher) Limit() uint64 { return w.limit }

// Used measures how many bytes the process uses.
func (w *Watcher) Used() uint64 { return w.readUsed() }

// measurePressure measures the memory in use.
func (w *Watcher) measurePressure() {
	used := w.readUsed()
	w.lastUsed.Store(used)
	w.level.Store(uint32(pressureOf(used, w.limit)))
}

// pressureOf returns the level of pressure for these numbers of bytes.
func pressureOf(used, limit uint64) listener.Pressure {
	switch {
	case limit == 0:
		return listener.PressureNone
	case used/100 >= limit/100*memoryFull/100:
		return listener.PressureFull
	case used/100 >= limit/100*memoryHigh/100:
		return listener.PressureHigh
	}
	return listener.PressureNone
}

// Watch measures every 250 ms until ctx ends.
func (w *Watcher) Watch(ctx context.Context) {
	if w.limit == 0 {
		return
	}
	for range wait.Ticks(ctx, measureInterval) {
		w.measurePressure()
	}
}

// memoryUsed returns the bytes that the process needs: live objects at the last garbage collection, stacks, and the runtime's own data.
// It does not count garbage: with a limit set, the runtime lets garbage grow until the limit is near, and that is no reason to refuse
// players.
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

// socketMemory returns the bytes that the kernel uses for the sockets of a control group. statPath is the path of the group's memory.stat.
// These bytes count towards the group's limit, and they grow when players do not read.
func socketMemory(statPath string) uint64 {
	if statPath == "" {
		return 0
	}

	b, _ := os.ReadFile(statPath)
	for line := range strings.Lines(string(b)) {
		if value, ok := strings.CutPrefix(line, "sock "); ok {
			n, _ := strconv.ParseUint(strings.TrimSpace(value), 10, 64)
			return n
		}
	}
	return 0
}

// memoryLimit returns the smaller of Go's limit and the control group's limit, in bytes; 0 means no limit. It knows control groups of
// version 1 and 2. If the limit is that of a version 2 group, statPath is the path of the group's memory.stat.
func memoryLimit(goLimit int64, cgroupRoot, ownCgroupFile string) (limit uint64, statPath string) {
	limit = math.MaxInt64
	if goLimit > 0 {
		limit = uint64(goLimit)
	}

	files := []string{path.Join(cgroupRoot, "memory.max"), path.Join(cgroupRoot, "memory/memory.limit_in_bytes")}
	if b, err := os.ReadFile(ownCgroupFile); err == nil {
		for line := range strings.Lines(string(b)) {
			if group, ok := strings.CutPrefix(strings.TrimSpace(line), "0::"); ok {
				files = append(files, path.Join(cgroupRoot, path.Clean("/"+group), "memory.max"))
			}
		}
	}

	for _, f := range files {
		b, err := os.ReadFile(f)
		if err != nil {
			continue
		}
		if n, err := strconv.ParseUint(strings.TrimSpace(string(b)), 10, 64); err == nil && n > 0 && n < limit {
			limit = n
			statPath = ""
			if path.Base(f) == "memory.max" {
				statPath = path.Join(path.Dir(f), "memory.stat")
			}
		}
	}

	if limit >= 1<<60 { // version 1 writes a huge number instead of "no limit"
		return 0, ""
	}
	return limit, statPath
}
