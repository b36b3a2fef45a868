package listener

// membership is a list that a connection can be in. It can be in all three at a time. The links are in the connection itself, so a list
// costs no allocation.
type membership uint8

const (
	inAll   membership = iota // every open connection
	inEarly                   // connections whose HELLO is not complete, oldest first
	inWheel                   // one slot of the clock's wheel
	memberships
)

// links connect a connection with its neighbours in one list.
type links struct{ prev, next *Conn }

// list is a linked list of connections, first in, first out. Its owner locks it.
type list struct {
	kind       membership
	head, tail *Conn
	count      int
}

// add appends c, which must not be in another list of this kind.
func (l *list) add(c *Conn) {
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

// has reports whether c is in the list. c must not be in another list of this kind.
func (l *list) has(c *Conn) bool { return l.head == c || c.links[l.kind].prev != nil }

// remove removes c, which must be in this list.
func (l *list) remove(c *Conn) {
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
