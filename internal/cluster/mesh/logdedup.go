package mesh

import (
	"maps"
	"sync"
)

// logDeduper deduplicates log lines, so that a peer that retries forever is logged only once. When it is full it is cleared.
type logDeduper struct {
	mu     sync.Mutex         // guards what follows
	logged map[[2]string]bool // by peer and subject
}

const maxLogged = 1024

// markLogged records a subject, and reports whether it is logged for the first time since the peer's last link.
func (d *logDeduper) markLogged(peer, subject string) (isFirst bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.logged == nil || len(d.logged) >= maxLogged {
		d.logged = map[[2]string]bool{}
	}
	wasLogged := d.logged[[2]string{peer, subject}]
	d.logged[[2]string{peer, subject}] = true
	return !wasLogged
}

// resetPeer allows everything about a peer to be logged again.
func (d *logDeduper) resetPeer(peer string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	maps.DeleteFunc(d.logged, func(key [2]string, _ bool) bool { return key[0] == peer })
}
