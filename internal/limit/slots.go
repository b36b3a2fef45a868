// Package limit bounds the connections of a port whose clients are not authenticated yet.
//
// Refusing new connections when a port is full would let silent ones keep everybody out. So a new connection always gets a place. To
// make room, the address with the most connections loses its oldest one. An honest client needs its place only for milliseconds, and a
// flood from one address evicts only its own connections.
//
//	places := limit.NewSlots(256, 64)
//	for {
//		c, err := listener.Accept()
//		…
//		place := places.Take(c) // may close another connection
//		go func() {
//			defer place.Release()
//			handshake(c)
//		}()
//	}
package limit

import (
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
)

// Slots counts the connections of one port. Its methods may be called from any goroutine.
type Slots struct {
	total, perAddr int

	evicted atomic.Uint64

	mu    sync.Mutex // guards what follows, and kept of all places
	taken []*Slot    // the oldest first
}

// Slot is the slot of one connection.
type Slot struct {
	of      *Slots
	conn    net.Conn
	addr    netip.Addr
	kept    int
	evicted atomic.Bool
}

// NewSlots makes total places, of which one address gets perAddr.
func NewSlots(total, perAddr int) *Slots {
	return &Slots{total: total, perAddr: perAddr}
}

// Take gives a connection a place, and closes another one if there are too many. If all others are kept, it closes c.
func (p *Slots) Take(c net.Conn) *Slot {
	n := &Slot{of: p, conn: c, addr: addrOf(c)}
	if out := p.add(n); out != nil {
		p.evicted.Add(1)
		out.evicted.Store(true)
		_ = out.conn.Close()
	}
	return n
}

// add adds a place. If there are too many then, it removes one and returns it.
func (p *Slots) add(n *Slot) *Slot {
	p.mu.Lock()
	defer p.mu.Unlock()

	p.taken = append(p.taken, n)
	crowded := n.addr
	own := 0
	for _, other := range p.taken {
		if other.addr == n.addr {
			own++
		}
	}

	if own <= p.perAddr {
		if len(p.taken) <= p.total {
			return nil
		}
		crowded = p.mostCrowded()
	}

	i := slices.IndexFunc(p.taken, func(o *Slot) bool { return o.addr == crowded && o.kept == 0 }) // there is one: n is not kept
	oldest := p.taken[i]
	p.taken = slices.Delete(p.taken, i, i+1)
	return oldest
}

// mostCrowded returns the address with the most connections that may be closed. The caller holds the mutex.
func (p *Slots) mostCrowded() (crowded netip.Addr) {
	closable := map[netip.Addr]int{}
	for _, other := range p.taken {
		if other.kept > 0 {
			continue
		}
		closable[other.addr]++
		if closable[other.addr] > closable[crowded] {
			crowded = other.addr
		}
	}
	return crowded
}

// Open is how many places are taken.
func (p *Slots) Open() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.taken)
}

// Evicted is how many connections were closed to make room.
func (p *Slots) Evicted() uint64 { return p.evicted.Load() }

// Release gives the place back. It may be called again.
func (n *Slot) Release() {
	n.of.mu.Lock()
	defer n.of.mu.Unlock()
	n.of.taken = slices.DeleteFunc(n.of.taken, func(other *Slot) bool { return other == n })
}

// Keep protects the connection from being closed for others, until it is called with false. Use it while an authenticated client is
// being served.
func (n *Slot) Keep(on bool) {
	n.of.mu.Lock()
	defer n.of.mu.Unlock()
	if on {
		n.kept++
	} else {
		n.kept--
	}
}

// Evicted reports whether the connection was closed to make room.
func (n *Slot) Evicted() bool { return n.evicted.Load() }

// addrOf is the remote address as it counts: an IPv6 client owns a whole /64.
func addrOf(c net.Conn) netip.Addr {
	from, _ := netip.ParseAddrPort(c.RemoteAddr().String()) // all connections without an address count as one
	return Subject(from.Addr().Unmap())
}

// Subject returns the address that limits count: an IPv6 client owns a whole /64.
func Subject(a netip.Addr) netip.Addr {
	if p, err := a.Prefix(64); err == nil { // an IPv4 address has fewer bits
		return p.Addr()
	}
	return a
}

// Limit is a limit of the node. Its name contains the unit; 0 means no limit. Used is -1 if the limit counts for each client alone. If By
// is set, Used is the number of the player or address that uses most, and says nothing about how full the node is.
type Limit struct {
	Name  string `json:"name"`
	Limit int64  `json:"limit"`
	Used  int64  `json:"used"`
	By    string `json:"by,omitempty"`

	Refusing string `json:"refusing,omitempty"` // what to do, if this limit has refused a connection in the last minute
}
