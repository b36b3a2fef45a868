package logging

import (
	"context"
	"log/slog"
	"maps"
	"sync"
	"time"
)

// Throttle limits the rate of warnings about things that may happen with every packet or connection. The first of a kind is logged at once,
// then one every ten seconds, with the number of suppressed lines. It is safe for concurrent use.
type Throttle struct {
	To *slog.Logger

	mu    sync.Mutex // guards what follows
	kinds map[string]*throttleState
}

type throttleState struct {
	loggedAt time.Time // when the last one was logged
	skipped  int       // lines suppressed since loggedAt
}

const (
	// ThrottleInterval is the minimum time between two lines of one kind.
	ThrottleInterval = 10 * time.Second
	maxThrottleKinds = 256
	overflowKind     = "" // shared by all kinds above maxThrottleKinds, so that a hostile peer cannot fill the memory with kinds
)

// Warn logs text and args as a warning, unless a line of this kind was logged in the last ten seconds.
func (t *Throttle) Warn(kind, text string, args ...any) { t.Log(slog.LevelWarn, kind, text, args...) }

// Log is Warn for another level.
func (t *Throttle) Log(level slog.Level, kind, text string, args ...any) {
	if skipped, ok := t.allowLine(kind); ok {
		if skipped > 0 {
			args = append(args, "left_out", skipped)
		}
		t.To.Log(context.Background(), level, text, args...)
	}
}

// allowLine reports whether a line of this kind may be logged now, and how many were suppressed since the last one. It counts the line as
// logged or as suppressed.
func (t *Throttle) allowLine(kind string) (skipped int, isAllowed bool) {
	t.mu.Lock()
	defer t.mu.Unlock()

	if t.kinds == nil {
		t.kinds = map[string]*throttleState{}
	}

	now := time.Now()
	k := t.kinds[kind]
	if k == nil && len(t.kinds) >= maxThrottleKinds {
		maps.DeleteFunc(t.kinds, func(_ string, old *throttleState) bool { return now.Sub(old.loggedAt) >= ThrottleInterval })
		if len(t.kinds) >= maxThrottleKinds {
			kind = overflowKind
			k = t.kinds[kind]
		}
	}

	switch {
	case k == nil:
		t.kinds[kind] = &throttleState{loggedAt: now}
		return 0, true
	case now.Sub(k.loggedAt) < ThrottleInterval:
		k.skipped++
		return 0, false
	}

	skipped = k.skipped
	k.skipped = 0
	k.loggedAt = now
	return skipped, true
}
