package logging

import (
	"context"
	"log/slog"
	"maps"
	"sync"
	"time"
)

// Rare logs warnings about things that may happen with every packet or connection. The first of a kind is logged at once, then one every
// ten seconds, with the number of those that were left out. Its methods may be called from any goroutine.
type Rare struct {
	To *slog.Logger

	mu    sync.Mutex // guards what follows
	kinds map[string]*rareKind
}

type rareKind struct {
	at      time.Time // when the last one was logged
	skipped int       // since then
}

const (
	// RareEvery is the least time between two lines of one kind.
	RareEvery = 10 * time.Second
	rareKinds = 256
	restKind  = "" // shared by all kinds above rareKinds, so that a hostile peer cannot fill the memory with kinds
)

// Warn logs text and args as a warning, unless a line of this kind was logged in the last ten seconds.
func (r *Rare) Warn(kind, text string, args ...any) { r.Log(slog.LevelWarn, kind, text, args...) }

// Log is Warn for another level.
func (r *Rare) Log(level slog.Level, kind, text string, args ...any) {
	if skipped, ok := r.due(kind); ok {
		if skipped > 0 {
			args = append(args, "left_out", skipped)
		}
		r.To.Log(context.Background(), level, text, args...)
	}
}

// due reports whether a line of this kind may be logged now, and how many were left out since the last one.
func (r *Rare) due(kind string) (skipped int, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()

	if r.kinds == nil {
		r.kinds = map[string]*rareKind{}
	}

	now := time.Now()
	k := r.kinds[kind]
	if k == nil && len(r.kinds) >= rareKinds {
		maps.DeleteFunc(r.kinds, func(_ string, old *rareKind) bool { return now.Sub(old.at) >= RareEvery })
		if len(r.kinds) >= rareKinds {
			kind = restKind
			k = r.kinds[kind]
		}
	}

	switch {
	case k == nil:
		r.kinds[kind] = &rareKind{at: now}
		return 0, true
	case now.Sub(k.at) < RareEvery:
		k.skipped++
		return 0, false
	}

	skipped = k.skipped
	k.skipped = 0
	k.at = now
	return skipped, true
}
