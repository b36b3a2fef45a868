package core

import (
	"strings"
	"sync"

	"gamed/internal/envelope"
)

// backupHold holds back the durable messages (Deliver) for the entities of this node while a backup takes its snapshot.
type backupHold struct {
	mu      sync.Mutex // guards what follows
	backups int
	held    []envelope.Envelope
	bytes   int
}

// maxHeldBytes bounds the held messages. The rest are dropped, and their senders retry.
const maxHeldBytes = 16 << 20

// holdIfDurableMessage holds back a durable message or its outcome while a backup runs. Then the caller must not post it to its entity.
func (h *backupHold) holdIfDurableMessage(e *envelope.Envelope) (isHeld bool) {
	if e.Kind != envelope.Deliver && e.Kind != envelope.Delivered {
		return false
	}

	h.mu.Lock()
	defer h.mu.Unlock()

	if h.backups > 0 && h.bytes < maxHeldBytes {
		held := e.Clone()
		held.From = strings.Clone(e.From)
		h.held = append(h.held, held)
		h.bytes = h.bytes + len(e.Payload) + 512
	}
	return h.backups > 0
}

// HoldDelivers holds back the durable messages (Deliver) and their outcomes on this node, until release is called. Call release once.
func (c *Core) HoldDelivers() (release func()) {
	h := &c.backupHold
	h.mu.Lock()
	defer h.mu.Unlock()

	h.backups++
	return func() {
		h.mu.Lock()
		held := h.held
		h.backups--
		h.held = nil
		h.bytes = 0
		h.mu.Unlock()
		for i := range held {
			_ = localNode{c}.Post(&held[i]) // if it is lost, its sender retries
		}
	}
}
