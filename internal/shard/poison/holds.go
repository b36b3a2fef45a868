package poison

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// A handler that has been running for timing.HandlerSuspected may be about to kill its node. If its entity moves meanwhile, the new owner
// must not start it. So the node keeps reporting the handler to its peers. Each report is a hold on the entity, which expires after
// holdTTL.
const (
	holdTTL = 3 * time.Second
	maxHeld = 8 // limit on the stuck handlers in one node's report
)

// holds has each node's last report of its stuck handlers. The zero value is empty. It is safe for concurrent use.
type holds struct {
	active atomic.Pointer[[]hold] // the holds that name stuck handlers; usually nil

	mu     sync.Mutex
	byNode map[string]hold
}

type hold struct {
	report
	receivedAt time.Time
}

// update stores a node's report of its stuck handlers. It returns false if that report, or a newer one, is stored already.
func (h *holds) update(r report) (isNew bool) {
	h.mu.Lock()
	if h.byNode == nil {
		h.byNode = map[string]hold{}
	}
	isNew = r.SentAt > h.byNode[r.Node].SentAt
	if isNew {
		h.byNode[r.Node] = hold{report: r, receivedAt: time.Now()}
	}
	h.mu.Unlock()

	h.refresh()
	return isNew
}

// refresh expires old reports of stuck handlers.
func (h *holds) refresh() {
	h.mu.Lock()
	defer h.mu.Unlock()

	maps.DeleteFunc(h.byNode, func(_ string, old hold) bool { return time.Since(old.receivedAt) > markTTL })
	active := slices.DeleteFunc(slices.Collect(maps.Values(h.byNode)), func(old hold) bool {
		return len(old.Stuck) == 0 || time.Since(old.receivedAt) > holdTTL
	})
	if len(active) == 0 {
		h.active.Store(nil)
	} else {
		h.active.Store(new(active))
	}
}

func (h *holds) has(entity, exceptNode string) bool {
	active := h.active.Load()
	return active != nil && slices.ContainsFunc(*active, func(one hold) bool {
		return one.Node != exceptNode && slices.ContainsFunc(one.Stuck, func(s Site) bool { return s.Entity == entity })
	})
}
