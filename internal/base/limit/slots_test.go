package limit

import (
	"fmt"
	"net"
	"testing"
)

// conn is a connection from an address.
type conn struct {
	net.Conn
	from   string
	closed bool
}

func (c *conn) RemoteAddr() net.Addr { a, _ := net.ResolveTCPAddr("tcp", c.from); return a }
func (c *conn) Close() error         { c.closed = true; return nil }

func take(p *Slots, count int, from string) (conns []*conn, slots []*Slot) {
	for i := range count {
		c := &conn{from: net.JoinHostPort(from, fmt.Sprint(1000+i))}
		conns, slots = append(conns, c), append(slots, p.Take(c))
	}
	return conns, slots
}

func open(conns []*conn) (n int) {
	for _, c := range conns {
		if !c.closed {
			n++
		}
	}
	return n
}

// A flood evicts its own connections at the per-address limit. When all slots are in use, the address with the most loses one.
func TestSlots_FloodEvictsItself(t *testing.T) {
	p := NewSlots(10, 6)
	honest, _ := take(p, 2, "10.0.0.1")
	crowd, _ := take(p, 1000, "10.0.0.2")
	if open(honest) != 2 || open(crowd) != 6 || crowd[999].closed {
		t.Fatalf("open connections = %d honest, %d flooding, want 2 and the newest 6", open(honest), open(crowd))
	}

	late, _ := take(p, 3, "10.0.0.3")
	if open(honest) != 2 || open(crowd) != 5 || open(late) != 3 || p.InUse() != 10 {
		t.Fatalf("open connections = %d honest, %d late, %d flooding, want 2, 3 and 5", open(honest), open(late), open(crowd))
	}
	if p.EvictedCount() != 995 {
		t.Errorf("EvictedCount = %d, want 995", p.EvictedCount())
	}
}

// All addresses of an IPv6 /64 count as one client.
func TestSlots_GroupIPv6ByPrefix(t *testing.T) {
	p := NewSlots(100, 2)
	var all []*conn
	for i := range 10 {
		c, _ := take(p, 1, fmt.Sprintf("2001:db8:0:1::%d", i))
		all = append(all, c...)
	}
	other, _ := take(p, 1, "2001:db8:0:2::1")
	if open(all) != 2 || open(other) != 1 {
		t.Errorf("open connections = %d from one /64, %d from another, want 2 and 1", open(all), open(other))
	}
}

// Protected connections are never evicted. If all are protected, the new connection is evicted instead.
func TestSlots_NeverEvictProtected(t *testing.T) {
	p := NewSlots(3, 3)
	conns, slots := take(p, 3, "10.0.0.1")
	for _, n := range slots {
		n.SetProtected(true)
	}

	late, evicted := take(p, 1, "10.0.0.2")
	if open(conns) != 3 || !late[0].closed || !evicted[0].WasEvicted() {
		t.Fatalf("open protected connections = %d, new one closed = %v, want 3 and true", open(conns), late[0].closed)
	}

	slots[1].SetProtected(false)
	late, _ = take(p, 1, "10.0.0.2")
	if !conns[1].closed || late[0].closed {
		t.Error("the unprotected connection was not evicted in favor of the new one")
	}
	for _, n := range slots {
		n.Release()
		n.Release()
	}
	if p.InUse() != 1 {
		t.Errorf("InUse = %d, want 1", p.InUse())
	}
}

type endlessListener struct{ net.Listener }

func (endlessListener) Accept() (net.Conn, error) { return &conn{from: "10.0.0.1:1000"}, nil }

func TestSlots_ListenerReleasesAtClose(t *testing.T) {
	p := NewSlots(1, 1)
	l := p.Listener(endlessListener{})
	for range 3 {
		c, _ := l.Accept()
		if p.InUse() != 1 || c.Close() != nil || p.InUse() != 0 {
			t.Fatalf("slots in use = %d, want 1 while the connection is open, and 0 afterwards", p.InUse())
		}
	}
}
