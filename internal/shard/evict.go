package shard

// Evict removes the running entity from memory now, as if it had been idle for long enough. The entity must be idle, and must do nothing
// afterwards.
func (w *Worker) Evict() {
	w.cur.entity.Left(w)
	w.remove(w.cur)
}
