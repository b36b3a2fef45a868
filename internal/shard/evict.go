package shard

import "time"

// Evict removes the running entity from memory now, as if it had been idle for long enough. The entity must be idle, and must do nothing
// afterwards.
func (w *Worker) Evict() {
	w.cur.entity.Left(w)
	w.remove(w.cur)
}

// IdleFor returns the time since the running entity's last message.
func (w *Worker) IdleFor() time.Duration { return w.now.Sub(w.cur.used) }
