package listener

import (
	"sync/atomic"
	"time"
)

const (
	pulseSlack     = 1500 * time.Millisecond // a client disconnects when its heartbeat is this late
	pulsesPerSlice = 1000                    // about as many are written in one time slice of Go's scheduler, 10 ms
	normalLateness = 3 * tick                // of the timer wheel, on a node with spare CPU
	overloadMemory = 30 * time.Second        // how long a node counts as overloaded after the last sign of it

	// One short pause is no overload: clients would take longer to notice a dead node for no reason. It takes a series of late ticks.
	minLateTicks   = 3
	maxLateTickGap = 10 * time.Second
)

// overloadDetector predicts whether the node would be too late if the PULSE heartbeats of all its clients were due at once, as they are
// after a broadcast. Waiting until heartbeats are late would not do: announcing a longer interval takes a write to each client too.
//
// The zero value is ready. Its times are those of timerWheel.now. Only the timer wheel calls observe; the rest is safe for concurrent use.
type overloadDetector struct {
	promised atomic.Int64 // connections that expect heartbeats
	until    atomic.Int64

	lateTicks  int // the length of the current series
	lastLateAt int64
}

// observe records how late a tick of the timer wheel begins. On a busy node the wheel waits about that long for each of its time slices.
func (d *overloadDetector) observe(now int64, lateness time.Duration) {
	slices := d.promised.Load() / pulsesPerSlice
	if lateness <= normalLateness || lateness*time.Duration(slices) <= pulseSlack {
		return
	}

	if now-d.lastLateAt > int64(maxLateTickGap) {
		d.lateTicks = 0
	}
	d.lateTicks++
	d.lastLateAt = now
	if d.lateTicks >= minLateTicks {
		d.markOverloaded(now)
	}
}

func (d *overloadDetector) markOverloaded(now int64) { d.until.Store(now + int64(overloadMemory)) }

func (d *overloadDetector) isOverloaded(now int64) bool { return now < d.until.Load() }
