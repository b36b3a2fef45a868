package listener

import (
	"slices"

	"gamed/internal/envelope"
	"gamed/internal/part"
)

// sendBacklog holds bytes that wait behind those in sendQueue.writing, because the client does not read fast enough. They are in the
// client's encoding (its dialect) but not encrypted yet.
//
// A marked push, one that may be dropped or replaced by a newer one, is an entry of its own, so that it can be removed again. Everything
// else is joined into entries of about chunkSize bytes.
type sendBacklog struct {
	// bytes without a topic. They are sent first, because they may include the reply to a join, which must precede that topic's pushes
	common    topicQueue
	topics    []*topicQueue // one for each topic, in round-robin order; only after Conn.Interleave
	size      int           // number of bytes, plus markCost for each droppable or replaceable entry
	droppable int           // number of droppable entries
	latest    map[latestID]*queueEntry
}

// topicQueue is a list of entries that keep their order.
type topicQueue struct {
	topic      string
	head, tail *queueEntry
	size       int
}

// queueEntry is one push that may be dropped or replaced, or a run of bytes that must all be sent.
type queueEntry struct {
	queue      *topicQueue
	prev, next *queueEntry
	bytes      []byte
	id         latestID
	class      part.Class
}

// latestID identifies pushes that replace each other: only the newest stays queued.
type latestID struct{ topic, key string }

const (
	chunkSize      = 8 << 10 // bytes that a topic queue sends per round-robin turn: an eighth of a second at 512 kbit/s
	maxTopicQueues = 256     // bounds the search in getOrCreateQueue; further topics use the common queue
	markCost       = 256     // about how much memory an entry of its own costs, in bytes
)

func (e *queueEntry) accountedBytes() int {
	if e.class == part.ClassKept {
		return len(e.bytes)
	}
	return len(e.bytes) + markCost
}

// getOrCreateQueue returns the topic queue of a topic. A new topic queue has the next turn.
func (q *sendBacklog) getOrCreateQueue(topic string) *topicQueue {
	if i := slices.IndexFunc(q.topics, func(tq *topicQueue) bool { return tq.topic == topic }); i >= 0 {
		return q.topics[i]
	}
	if len(q.topics) == maxTopicQueues {
		return &q.common
	}
	q.topics = slices.Insert(q.topics, 0, &topicQueue{topic: topic})
	return q.topics[0]
}

// reliableBytes returns how many bytes of the common queue and of a topic's queue cannot be dropped or replaced.
func (q *sendBacklog) reliableBytes(topic string) int {
	bytes := q.common.reliableBytes()
	if i := slices.IndexFunc(q.topics, func(tq *topicQueue) bool { return tq.topic == topic }); i >= 0 {
		bytes += q.topics[i].reliableBytes()
	}
	return bytes
}

func (tq *topicQueue) reliableBytes() (bytes int) {
	for entry := tq.head; entry != nil; entry = entry.next {
		if entry.class == part.ClassKept {
			bytes += len(entry.bytes)
		}
	}
	return bytes
}

// rotateToNextQueue returns the topic queue whose turn it is. An empty topic queue is removed only at its turn. Otherwise a topic that
// sends exactly as fast as the client reads would always be new, and always first.
func (q *sendBacklog) rotateToNextQueue() *topicQueue {
	for q.common.head == nil && len(q.topics) > 0 {
		tq := q.topics[0]
		q.topics = slices.Delete(q.topics, 0, 1)
		if tq.head != nil {
			q.topics = append(q.topics, tq)
			return tq
		}
	}
	return &q.common
}

// appendReliable appends bytes that are not replaced or dropped.
func (q *sendBacklog) appendReliable(tq *topicQueue, b []byte) {
	if t := tq.tail; t != nil && t.class == part.ClassKept && len(t.bytes)+len(b) <= chunkSize {
		t.bytes = append(t.bytes, b...)
		tq.size += len(b)
		q.size += len(b)
		return
	}
	q.linkAtTail(tq, &queueEntry{bytes: append([]byte(nil), b...)})
}

// appendDroppableOrReplaceable appends a push that may be dropped or replaced, as m says. The queue must have no other push with the same
// topic and key. reuse is a removed entry, or nil.
func (q *sendBacklog) appendDroppableOrReplaceable(tq *topicQueue, reuse *queueEntry, b []byte, m *envelope.Mark) {
	if reuse == nil {
		reuse = &queueEntry{}
	}

	reuse.bytes = append(reuse.bytes[:0], b...)
	reuse.class = m.Class

	if m.Class == part.ClassDroppable {
		q.droppable++
	} else {
		reuse.id = latestID{m.Topic, m.Key}
		if q.latest == nil {
			q.latest = map[latestID]*queueEntry{}
		}
		q.latest[reuse.id] = reuse
	}
	q.linkAtTail(tq, reuse)
}

func (q *sendBacklog) linkAtTail(tq *topicQueue, entry *queueEntry) {
	entry.queue = tq
	entry.prev = tq.tail
	if entry.prev == nil {
		tq.head = entry
	} else {
		entry.prev.next = entry
	}
	tq.tail = entry
	tq.size += entry.accountedBytes()
	q.size += entry.accountedBytes()
}

// removeEntry removes an entry and joins its neighbours if possible.
func (q *sendBacklog) removeEntry(entry *queueEntry) {
	tq := entry.queue
	tq.size -= entry.accountedBytes()
	q.size -= entry.accountedBytes()
	switch entry.class {
	case part.ClassLatest:
		delete(q.latest, entry.id)
	case part.ClassDroppable:
		q.droppable--
	case part.ClassKept, part.ClassCorked:
	}

	prev := entry.prev
	next := entry.next
	if prev == nil {
		tq.head = next
	} else {
		prev.next = next
	}

	if next == nil {
		tq.tail = prev
	} else {
		next.prev = prev
	}

	entry.prev = nil
	entry.next = nil
	if prev != nil && next != nil && prev.class == part.ClassKept && next.class == part.ClassKept &&
		len(prev.bytes)+len(next.bytes) <= chunkSize {
		prev.bytes = append(prev.bytes, next.bytes...)
		prev.next = next.next
		if prev.next == nil {
			tq.tail = prev
		} else {
			prev.next.prev = prev
		}
	}
}

// removeDroppable removes all droppable entries, and returns their number.
func (q *sendBacklog) removeDroppable() (removed int) {
	for _, tq := range append([]*topicQueue{&q.common}, q.topics...) {
		for entry := tq.head; entry != nil && q.droppable > 0; {
			next := entry.next
			if entry.class == part.ClassDroppable {
				q.removeEntry(entry)
				removed++
			}
			entry = next
		}
	}
	return removed
}

// discardQueuesOverOneChunk empties the topic queues that hold more than chunkSize bytes. Nothing may be added afterwards: the client would
// see a gap.
func (q *sendBacklog) discardQueuesOverOneChunk() {
	for _, tq := range q.topics {
		for isLong := tq.size > chunkSize; isLong && tq.head != nil; {
			q.removeEntry(tq.head)
		}
	}
}

// popChunk moves about chunkSize bytes from the front of the next topic queue to dst, or one longer entry.
func (q *sendBacklog) popChunk(dst []byte) []byte {
	tq := q.rotateToNextQueue()
	for entry := tq.head; entry != nil && (len(dst) == 0 || len(dst)+len(entry.bytes) <= chunkSize); entry = tq.head {
		if len(dst) == 0 && len(entry.bytes) > chunkSize/2 {
			dst = entry.bytes
		} else {
			dst = append(dst, entry.bytes...)
		}
		q.removeEntry(entry)
	}
	return dst
}
