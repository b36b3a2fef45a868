package listener

import (
	"gamed/internal/entity/part"
	"gamed/internal/envelope"
)

// queue holds bytes that wait behind those in outbox.b, because the client does not read fast enough. They are in the client's dialect
// but not encrypted yet.
//
// A marked push is a piece of its own, so that it can be removed again. Everything else is joined into pieces of about chunk bytes.
type queue struct {
	head, tail *piece
	size       int // number of bytes, plus markCost for each marked piece
	droppable  int // number of droppable pieces
	latest     map[latestID]*piece
	turn       uint32 // number of the present deadline, see Conn.await: pieces with another number were waiting when it was set
}

// piece is a part of the queue.
type piece struct {
	prev, next *piece
	bytes      []byte
	id         latestID
	turn       uint32 // value of queue.turn when the piece was added
	class      part.Class
}

// latestID identifies the pushes of which only the newest waits.
type latestID struct{ topic, key string }

const (
	chunk    = 16 << 10
	markCost = 256 // about how much memory a piece of its own costs, in bytes
)

func (p *piece) size() int {
	if p.class == part.ClassKept {
		return len(p.bytes)
	}
	return len(p.bytes) + markCost
}

// add appends bytes that cannot be removed again.
func (q *queue) add(b []byte) {
	q.size += len(b)
	if t := q.tail; t != nil && t.class == part.ClassKept && len(t.bytes)+len(b) <= chunk {
		t.bytes = append(t.bytes, b...)
		return
	}
	q.link(&piece{bytes: append([]byte(nil), b...), turn: q.turn})
}

// addMarked appends a marked push. The queue must have no other push with the same topic and key. p is a removed piece to reuse, or nil.
func (q *queue) addMarked(p *piece, b []byte, m *envelope.Mark) {
	if p == nil {
		p = &piece{}
	}
	p.bytes, p.class, p.turn = append(p.bytes[:0], b...), m.Class, q.turn
	if m.Class == part.ClassDroppable {
		q.droppable++
	} else {
		p.id = latestID{m.Topic, m.Key}
		if q.latest == nil {
			q.latest = map[latestID]*piece{}
		}
		q.latest[p.id] = p
	}
	q.size += p.size()
	q.link(p)
}

func (q *queue) link(p *piece) {
	if p.prev = q.tail; p.prev == nil {
		q.head = p
	} else {
		p.prev.next = p
	}
	q.tail = p
}

// remove removes a piece and joins its neighbours if possible. old is its size if it was waiting when the present deadline was set,
// otherwise 0.
func (q *queue) remove(p *piece) (old int) {
	q.size -= p.size()
	switch p.class {
	case part.ClassLatest:
		delete(q.latest, p.id)
	case part.ClassDroppable:
		q.droppable--
	case part.ClassKept:
	}
	prev, next := p.prev, p.next
	if prev == nil {
		q.head = next
	} else {
		prev.next = next
	}
	if next == nil {
		q.tail = prev
	} else {
		next.prev = prev
	}
	p.prev, p.next = nil, nil
	if prev != nil && next != nil && prev.class == part.ClassKept && next.class == part.ClassKept && len(prev.bytes)+len(next.bytes) <= chunk {
		prev.bytes = append(prev.bytes, next.bytes...)
		if prev.next = next.next; prev.next == nil {
			q.tail = prev
		} else {
			prev.next.prev = prev
		}
	}
	if p.turn != q.turn {
		old = p.size()
	}
	return old
}

// drop removes all droppable pieces. It returns their number, and the size of those that were waiting when the present deadline was set.
func (q *queue) drop() (n, old int) {
	for p := q.head; p != nil && q.droppable > 0; {
		next := p.next
		if p.class == part.ClassDroppable {
			old += q.remove(p)
			n++
		}
		p = next
	}
	return n, old
}

// take moves about chunk bytes from the front of the queue to dst, or one longer piece. cost is the sum of markCost for the marked pieces
// among them that were waiting when the present deadline was set.
func (q *queue) take(dst []byte) (b []byte, cost int) {
	for p := q.head; p != nil && (len(dst) == 0 || len(dst)+len(p.bytes) <= chunk); p = q.head {
		if len(dst) == 0 && len(p.bytes) > chunk/2 {
			dst = p.bytes
		} else {
			dst = append(dst, p.bytes...)
		}
		if old := q.remove(p); old > 0 {
			cost += old - len(p.bytes)
		}
	}
	return dst, cost
}
