package gateway

import (
	"sync"
	"time"

	"github.com/cespare/xxhash/v2"
)

// maxRefusedTopics bounds the topics of one generation. Beyond it every topic counts as refused, so no answer is lost.
const maxRefusedTopics = 1 << 16

// refusedTopics remembers when a call of each topic was last refused. It tells topics apart: otherwise clients who flood a thousand
// topics of their own would stop the clock of every show. Any goroutine may use it.
type refusedTopics struct {
	mu                sync.Mutex           // guards what follows
	current, previous map[uint64]time.Time // by a hash of the topic. Each generation lasts for retryWindow or longer
	begunAt           time.Time            // of current
	overflowedAt      time.Time
}

func (r *refusedTopics) addTopic(topic string, now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()

	if now.Sub(r.begunAt) >= retryWindow {
		r.previous = r.current
		r.current = map[uint64]time.Time{}
		r.begunAt = now
	}
	if len(r.current) < maxRefusedTopics {
		r.current[xxhash.Sum64String(topic)] = now
	} else {
		r.overflowedAt = now
	}
}

// hasRecentTopic reports whether a call of the topic was refused within retryWindow.
func (r *refusedTopics) hasRecentTopic(topic string, now time.Time) bool {
	r.mu.Lock()
	defer r.mu.Unlock()

	hash := xxhash.Sum64String(topic)
	since := now.Add(-retryWindow)
	return r.current[hash].After(since) || r.previous[hash].After(since) || r.overflowedAt.After(since)
}
