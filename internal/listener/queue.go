package listener

import (
	"slices"

	"gamed/internal/envelope"
	"gamed/internal/part"
)

// queue holds bytes that wait behind those in outbox.b, because the client does not read fast enough. They are in the client's dialect
// but not encrypted yet.
//
// A marked push is a piece of its own, so that it can be removed again. Everything else is joined into pieces of about chunk bytes.
type queue struct {
	common    lane    // bytes without a topic. They leave first, because an answer to join among them must precede the topic's pushes
	lanes     []*lane // one for each topic, in the order of their turns; only after Conn.Interleave
	size      int     // number of bytes, plus markCost for each marked piece
	droppable int     // number of droppable pieces
	latest    map[latestID]*piece
	turn      uint32 // number of the present deadline, see Conn.await: pieces with another number were waiting when it was set
}

// lane is a list of pieces that keep their order.
type lane struct {
	topic      string
	head, tail *piece
	size       int
}

// piece is a part of the queue.
type piece struct {
	lane       *lane
	prev, next *piece
	bytes      []byte
	id         latestID
	turn       uint32 // value of queue.turn when the piece was added
	class      part.Class
}

// latestID identifies the pushes of which only the newest waits.
type latestID struct{ topic, key string }

const (
	chunk    = 8 << 10 // one turn of a lane: an eighth of a second at 512 kbit/s
	maxLanes = 256     // bounds the search in laneOf; further topics use the common lane
	markCost = 256     // about how much memory a piece of its own costs, in bytes
)

func (p *piece) size() int {
	if p.class == part.ClassKept {
		return len(p.bytes)
	}
	return len(p.bytes) + markCost
}

// laneOf returns the lane of a topic. A new lane has the next turn.
func (q *queue) laneOf(topic string) *lane {
	if i := slices.IndexFunc(q.lanes, func(l *lane) bool { return l.topic == topic }); i >= 0 {
		return q.lanes[i]
	}
	if len(q.lanes) == maxLanes {
		return &q.common
	}
	q.lanes = slices.Insert(q.lanes, 0, &lane{topic: topic})
	return q.lanes[0]
}

// nextLane returns the lane whose turn it is. An empty lane is removed only at its turn. Otherwise a topic that sends exactly as fast as
// the client reads would always be new, and always first.
func (q *queue) nextLane() *lane {
	for q.common.head == nil && len(q.lanes) > 0 {
		l := q.lanes[0]
		q.lanes = slices.Delete(q.lanes, 0, 1)
		if l.head != nil {
			q.lanes = append(q.lanes, l)
			return l
		}
	}
	return &q.common
}

// add appends bytes that are not replaced or dropped.
func (q *queue) add(l *lane, b []byte) {
	if t := l.tail; t != nil && t.class == part.ClassKept && len(t.bytes)+len(b) <= chunk {
		t.bytes = append(t.bytes, b...)
		l.size = l.size + len(b)
		q.size = q.size + len(b)
		return
	}
	q.link(l, &piece{bytes: append([]byte(nil), b...), turn: q.turn})
}

// addMarked appends a marked push. The queue must have no other push with the same topic and key. p is a removed piece to reuse, or nil.
func (q *queue) addMarked(l *lane, p *piece, b []byte, m *envelope.Mark) {
	if p == nil {
		p = &piece{}
	}

	p.bytes = append(p.bytes[:0], b...)
	p.class = m.Class
	p.turn = q.turn

	if m.Class == part.ClassDroppable {
		q.droppable++
	} else {
		p.id = latestID{m.Topic, m.Key}
		if q.latest == nil {
			q.latest = map[latestID]*piece{}
		}
		q.latest[p.id] = p
	}
	q.link(l, p)
}

func (q *queue) link(l *lane, p *piece) {
	p.lane = l
	p.prev = l.tail
	if p.prev == nil {
		l.head = p
	} else {
		p.prev.next = p
	}
	l.tail = p
	l.size = l.size + p.size()
	q.size = q.size + p.size()
}

// remove removes a piece and joins its neighbours if possible. old is its size if it was waiting when the present deadline was set,
// otherwise 0.
func (q *queue) remove(p *piece) (old int) {
	l := p.lane
	l.size, q.size = l.size-p.size(), q.size-p.size()
	switch p.class {
	case part.ClassLatest:
		delete(q.latest, p.id)
	case part.ClassDroppable:
		q.droppable--
	case part.ClassKept:
	}

	prev := p.prev
	next := p.next
	if prev == nil {
		l.head = next
	} else {
		prev.next = next
	}

	if next == nil {
		l.tail = prev
	} else {
		next.prev = prev
	}

	p.prev = nil
	p.next = nil
	if prev != nil && next != nil && prev.class == part.ClassKept && next.class == part.ClassKept && len(prev.bytes)+len(next.bytes) <= chunk {
		prev.bytes = append(prev.bytes, next.bytes...)
		prev.next = next.next
		if prev.next == nil {
			l.tail = prev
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
	for _, l := range append([]*lane{&q.common}, q.lanes...) {
		for p := l.head; p != nil && q.droppable > 0; {
			next := p.next
			if p.class == part.ClassDroppable {
				old += q.remove(p)
				n++
			}
			p = next
		}
	}
	return n, old
}

// cutBacklogs empties the topics' lanes that need more than one turn. Nothing may be added afterwards: the client would see a gap.
func (q *queue) cutBacklogs() {
	for _, l := range q.lanes {
		for isLong := l.size > chunk; isLong && l.head != nil; {
			q.remove(l.head)
		}
	}
}

// take moves about chunk bytes from the front of the next lane to dst, or one longer piece. cost is the sum of markCost for the marked
// pieces among them that were waiting when the present deadline was set.
func (q *queue) take(dst []byte) (b []byte, cost int) {
	l := q.nextLane()
	for p := l.head; p != nil && (len(dst) == 0 || len(dst)+len(p.bytes) <= chunk); p = l.head {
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
