package shard

import (
	"strings"
	"time"

	"gamed/internal/base/sched"
	"gamed/internal/envelope"
)

const holdPollInterval = 100 * time.Millisecond

// holdIfNeeded postpones the creation of an entity while Options.IsHeld returns true. To the entity, this looks like a slow failover.
func (w *Worker) holdIfNeeded(key string, partition uint16) (isHeld bool) {
	if w.pool.opt.IsHeld == nil || !w.pool.opt.IsHeld(key) {
		return false
	}
	if w.slots[key] != nil || !w.ownsPartition(partition) {
		return false
	}

	if w.loads[key] == nil { // otherwise the entity is held already, or is being loaded and is checked again afterwards
		h := &hold{key: strings.Clone(key), partition: partition}
		w.loads[h.key] = &h.waiting
		h.count(w.pool, 1)
		h.pollLater(w.pool)
	}
	return true
}

// hold is an entity whose creation is postponed until Options.IsHeld returns false.
type hold struct {
	key       string
	partition uint16
	waiting   []mailboxItem
}

func (h *hold) count(ws *Workers, delta int32) {
	if _, isPlayer := envelope.PlayerOf(h.key); isPlayer {
		ws.heldPlayers[h.partition].Add(delta)
	}
}

func (h *hold) pollLater(ws *Workers) {
	sched.AfterFunc(holdPollInterval, func() { _ = ws.enqueueTaskForKey(h.key, h.poll) }) // the error means that the node ends
}

func (h *hold) poll(w *Worker) {
	isCurrent := w.loads[h.key] == &h.waiting // otherwise the partition has moved on
	if isCurrent && w.pool.opt.IsHeld(h.key) {
		h.pollLater(w.pool)
		return
	}

	defer h.count(w.pool, -1)
	if isCurrent && w.slots[h.key] == nil && w.ownsPartition(h.partition) {
		w.restoreOrUnreserve(h.key, h.partition)
	}
	w.handleMessagesAfterLoad(h.key, &h.waiting, LoadNormally, nil)
}

// HasHeldPlayer reports whether Options.IsHeld is postponing the creation of a player of this partition. Activate does not wait for such
// players.
func (ws *Workers) HasHeldPlayer(partition uint16) bool { return ws.heldPlayers[partition].Load() > 0 }
