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
)

// overloadDetector predicts whether the node would be too late if the PULSE heartbeats of all its clients were due at once, as they are
// after a broadcast. Waiting until heartbeats are late would not do: announcing a longer interval takes a write to each client too.
//
// The zero value is ready, and safe for concurrent use. Its times are those of timerWheel.now.
type overloadDetector struct {
	promised atomic.Int64 // connections that expect heartbeats
	until    atomic.Int64
}

// observe records how late the timer wheel runs. On a busy node the wheel waits about that long for each of its time slices.
func (d *overloadDetector) observe(now int64, lateness time.Duration) {
	slices := time.Duration(d.promised.Load() / pulsesPerSlice)
	if lateness > normalLateness && lateness*slices > pulseSlack {
		d.until.Store(now + int64(overloadMemory))
	}
}

func (d *overloadDetector) isOverloaded(now int64) bool { return now < d.until.Load() }
