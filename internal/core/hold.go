package core

import (
	"bytes"
	"strings"
	"sync"

	"gamed/internal/envelope"
)

// hold keeps the messages of Deliver from the entities of this node while a backup takes its snapshot.
type hold struct {
	mu      sync.Mutex // guards what follows
	backups int
	kept    []envelope.Envelope
	bytes   int
}

// maxHeldBytes bounds the messages that wait. The rest are dropped, and their senders retry.
const maxHeldBytes = 16 << 20

// keeps reports whether a message must not reach its entity now.
func (h *hold) keeps(e *envelope.Envelope) bool {
	if e.Kind != envelope.Deliver && e.Kind != envelope.Delivered {
		return false
	}

	h.mu.Lock()
	defer h.mu.Unlock()

	if h.backups > 0 && h.bytes < maxHeldBytes {
		kept := *e
		kept.Key = strings.Clone(e.Key)
		kept.From = strings.Clone(e.From)
		kept.Payload = bytes.Clone(e.Payload)
		h.kept = append(h.kept, kept)
		h.bytes = h.bytes + len(e.Payload) + 512
	}
	return h.backups > 0
}

// HoldDelivers makes the messages of Deliver and their outcomes wait on this node, until release is called once.
func (c *Core) HoldDelivers() (release func()) {
	h := &c.hold
	h.mu.Lock()
	defer h.mu.Unlock()

	h.backups++
	return func() {
		h.mu.Lock()
		kept := h.kept
		h.backups = h.backups - 1
		h.kept = nil
		h.bytes = 0
		h.mu.Unlock()
		for i := range kept {
			_ = local{c}.Post(&kept[i]) // if it is lost, its sender retries
		}
	}
}
