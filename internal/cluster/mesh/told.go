package mesh

import (
	"maps"
	"sync"
)

// told remembers what was logged, so that a peer that retries for ever is logged only once. When it is full it forgets everything.
type told struct {
	mu   sync.Mutex         // guards what follows
	what map[[2]string]bool // by peer and subject
}

const maxTold = 1024

// first reports whether this is logged for the first time since the peer's last link.
func (t *told) first(peer, what string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.what == nil || len(t.what) >= maxTold {
		t.what = map[[2]string]bool{}
	}
	wasTold := t.what[[2]string{peer, what}]
	t.what[[2]string{peer, what}] = true
	return !wasTold
}

// forget allows everything about a peer to be logged again.
func (t *told) forget(peer string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(t.what, func(key [2]string, _ bool) bool { return key[0] == peer })
}
