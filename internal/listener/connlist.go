package listener

// listKind is a list that a connection can be in. It can be in both at a time. The links are in the connection itself, so a list
// costs no allocation.
type listKind uint8

const (
	inAll   listKind = iota // every open connection
	inWheel                 // one slot of the timer wheel
	numListKinds
)

// links connect a connection with its neighbours in one list.
type links struct{ prev, next *Conn }

// connList is a FIFO linked list of connections. Its owner must synchronize access.
type connList struct {
	kind       listKind
	head, tail *Conn
	count      int
}

// add appends c, which must not be in another list of this kind.
func (l *connList) add(c *Conn) {
	k := &c.links[l.kind]
	k.prev = l.tail
	k.next = nil
	if l.tail == nil {
		l.head = c
	} else {
		l.tail.links[l.kind].next = c
	}
	l.tail = c
	l.count++
}

// contains reports whether c is in the list. c must not be in another list of this kind.
func (l *connList) contains(c *Conn) bool { return l.head == c || c.links[l.kind].prev != nil }

// remove removes c, which must be in this list.
func (l *connList) remove(c *Conn) {
	k := &c.links[l.kind]
	if k.prev == nil {
		l.head = k.next
	} else {
		k.prev.links[l.kind].next = k.next
	}

	if k.next == nil {
		l.tail = k.prev
	} else {
		k.next.links[l.kind].prev = k.prev
	}

	*k = links{}
	l.count--
}
