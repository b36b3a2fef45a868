package mesh

import "sync"

// told remembers what was logged, so that a peer that retries for ever is logged only once. When it is full it forgets everything.
type told struct {
	mu    sync.Mutex // guards what follows
	what  map[string]map[string]bool
	count int
}

const maxTold = 1024

// first reports whether this is logged for the first time since the peer's last link.
func (t *told) first(peer, what string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.what == nil || t.count >= maxTold {
		t.what, t.count = map[string]map[string]bool{}, 0
	}
	if t.what[peer][what] {
		return false
	}
	if t.what[peer] == nil {
		t.what[peer] = map[string]bool{}
	}
	t.what[peer][what] = true
	t.count++
	return true
}

// forget allows everything about a peer to be logged again.
func (t *told) forget(peer string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.count -= len(t.what[peer])
	delete(t.what, peer)
}
