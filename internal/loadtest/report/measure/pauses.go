package measure

import (
	"sync"
	"time"
)

// MinPause is how long the load generator must stand still to count as paused.
const MinPause = 500 * time.Millisecond

const (
	beatEvery = 50 * time.Millisecond
	maxPauses = 64 // no call is open for long enough to span more
)

// pauseLog records when this process did not run, as on a busy machine. The players' timers cannot tell: all players may be waiting for
// replies at that time. It is safe for concurrent use.
type pauseLog struct {
	mu       sync.RWMutex
	lastBeat time.Time // zero while the meter is not running
	pauses   []pause
}

type pause struct{ from, until time.Time }

// beat records that the process runs now, and returns the length of the pause that has just ended, or 0.
func (l *pauseLog) beat(now time.Time) (length time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.isOverdue(now) {
		length = now.Sub(l.lastBeat)
		l.pauses = append(l.pauses[max(len(l.pauses)+1-maxPauses, 0):], pause{from: l.lastBeat, until: now})
	}
	l.lastBeat = now
	return length
}

func (l *pauseLog) isOverdue(now time.Time) bool {
	return !l.lastBeat.IsZero() && now.Sub(l.lastBeat) >= MinPause
}

// runningTime returns the time from since until now, without the pauses.
func (l *pauseLog) runningTime(since, now time.Time) time.Duration {
	l.mu.RLock()
	defer l.mu.RUnlock()
	if l.isOverdue(now) { // the caller has woken up before the next beat
		now = l.lastBeat
	}

	whole := max(now.Sub(since), 0)
	running := whole
	for _, p := range l.pauses {
		running -= max(min(p.until.Sub(since), whole)-max(p.from.Sub(since), 0), 0)
	}
	return running
}

// PausedTime returns how long this process stood still from since until now.
func (m *Meter) PausedTime(since, now time.Time) time.Duration {
	return now.Sub(since) - m.pauses.runningTime(since, now)
}
