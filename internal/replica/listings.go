package replica

import (
	"sync/atomic"

	"gamed/internal/base/knob"
	"gamed/internal/envelope"
)

// maxListedKeys limits the stored entities that are listed for one node that catches up, and not on its disk yet.
var maxListedKeys = knob.New("replica: listed keys of a catch-up", 16<<10, 1)

// listingWindow lets the partitions take turns to list their stored entities for a node that catches up. If all listed a page at once, the
// owner would have millions of keys in memory. A partition's turn ends when the node has persisted it, so a slow disk does not fill
// that node's memory. Each node has its own window, so that a slow one does not delay the others.
//
// It counts anew in each pass of SendSnapshots, so a stream that ends has nothing to give back.
type listingWindow struct {
	before  map[envelope.NodeID]int // the keys of the last pass, and those of the pages that were requested since
	counted map[envelope.NodeID]int // the keys of the streams that this pass has seen

	// firstPageKeys is 1 more than the length of the last page that began a partition; 0: unknown. All partitions are about equally large.
	// Unlike the maps, any goroutine may use it.
	firstPageKeys atomic.Int64
}

// expectedKeys estimates the length of a page that has not been read.
func (w *listingWindow) expectedKeys() int {
	if keys := w.firstPageKeys.Load(); keys > 0 {
		return int(keys)
	}
	return pageSize.Value()
}

// admit reports whether a follower's next page may be listed now, and counts that page. A partition that has begun must go on.
func (w *listingWindow) admit(f *follower) bool {
	if f.listedUntil == "" && maxListedKeys.IsReached(w.before[f.node]) {
		return false
	}
	if w.before == nil {
		w.before = map[envelope.NodeID]int{}
	}
	w.before[f.node] += w.expectedKeys()
	return true
}

// count adds the keys that are listed for a follower.
func (w *listingWindow) count(f *follower) {
	if f.phase != streamCatchingUp && !f.isPersistingListedKeys() {
		return
	}

	keys := f.listedKeys
	if f.page != noPage {
		keys += w.expectedKeys()
	}
	if w.counted == nil {
		w.counted = map[envelope.NodeID]int{}
	}
	w.counted[f.node] += keys
}

// finishPass makes the counts of this pass those of the last one. After a catch-up it forgets the size of the partitions, which may have
// grown by the next one.
func (w *listingWindow) finishPass() {
	if len(w.counted) == 0 {
		w.firstPageKeys.Store(0)
	}
	clear(w.before)
	w.before, w.counted = w.counted, w.before
}

// isPersistingListedKeys reports whether the follower was sent all listed entities, and has not confirmed yet that they are on its disk.
func (f *follower) isPersistingListedKeys() bool {
	return f.phase == streamLive && f.status < reported && f.listedKeys > 0
}
