package limit

import (
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
)

// Slots bounds the connections of a port whose clients are not authenticated yet. It is safe for concurrent use.
//
// Refusing new connections when a port is full would let silent ones keep everybody out. So a new connection always gets a slot. To
// make room, the address with the most connections loses its oldest one. An honest client needs its slot only for milliseconds, and a
// flood from one address evicts only its own connections.
//
//	slots := limit.NewSlots(256, 64)
//	for {
//		c, err := listener.Accept()
//		…
//		slot := slots.Take(c) // may close another connection
//		go func() {
//			defer slot.Release()
//			handshake(c)
//		}()
//	}
type Slots struct {
	total, perAddr int

	evicted atomic.Uint64

	mu    sync.Mutex // guards what follows, and protections of all slots
	taken []*Slot    // the oldest first
}

// Slot is one connection's share of Slots.
type Slot struct {
	pool        *Slots
	conn        net.Conn
	addr        netip.Addr
	protections int
	evicted     atomic.Bool
}

// NewSlots makes total slots, of which one address gets perAddr.
func NewSlots(total, perAddr int) *Slots {
	return &Slots{total: total, perAddr: perAddr}
}

// Take gives a connection a slot, and closes another one if there are too many. If all others are protected, it closes c.
func (s *Slots) Take(c net.Conn) *Slot {
	slot := &Slot{pool: s, conn: c, addr: remoteAddrKey(c)}
	if victim := s.addAndEvictIfFull(slot); victim != nil {
		s.evicted.Add(1)
		victim.evicted.Store(true)
		_ = victim.conn.Close()
	}
	return slot
}

// Listener returns a listener whose connections each hold a slot until they are closed.
func (s *Slots) Listener(l net.Listener) net.Listener { return slotListener{Listener: l, pool: s} }

type slotListener struct {
	net.Listener
	pool *Slots
}

func (l slotListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return slotConn{Conn: c, slot: l.pool.Take(c)}, nil
}

type slotConn struct {
	net.Conn
	slot *Slot
}

func (c slotConn) Close() error {
	c.slot.Release()
	return c.Conn.Close()
}

// addAndEvictIfFull adds a slot. If there are too many then, it removes one and returns it.
func (s *Slots) addAndEvictIfFull(slot *Slot) (evicted *Slot) {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.taken = append(s.taken, slot)
	crowded := slot.addr
	sameAddr := 0
	for _, other := range s.taken {
		if other.addr == slot.addr {
			sameAddr++
		}
	}

	if sameAddr <= s.perAddr {
		if len(s.taken) <= s.total {
			return nil
		}
		crowded = s.busiestAddr()
	}

	// the search succeeds, because at least the new slot is not protected
	i := slices.IndexFunc(s.taken, func(o *Slot) bool { return o.addr == crowded && o.protections == 0 })
	oldest := s.taken[i]
	s.taken = slices.Delete(s.taken, i, i+1)
	return oldest
}

// busiestAddr returns the address with the most connections that may be closed. The caller holds the mutex.
func (s *Slots) busiestAddr() (crowded netip.Addr) {
	closable := map[netip.Addr]int{}
	for _, other := range s.taken {
		if other.protections > 0 {
			continue
		}
		closable[other.addr]++
		if closable[other.addr] > closable[crowded] {
			crowded = other.addr
		}
	}
	return crowded
}

// InUse is how many slots are taken.
func (s *Slots) InUse() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.taken)
}

// EvictedCount is how many connections were closed to make room.
func (s *Slots) EvictedCount() uint64 { return s.evicted.Load() }

// Release gives the slot back. It may be called again.
func (s *Slot) Release() {
	s.pool.mu.Lock()
	defer s.pool.mu.Unlock()
	s.pool.taken = slices.DeleteFunc(s.pool.taken, func(other *Slot) bool { return other == s })
}

// SetProtected protects the connection from being closed for others, until it is called with false. Use it while an authenticated client is
// being served.
func (s *Slot) SetProtected(isProtected bool) {
	s.pool.mu.Lock()
	defer s.pool.mu.Unlock()
	if isProtected {
		s.protections++
	} else {
		s.protections--
	}
}

// WasEvicted reports whether the connection was closed to make room.
func (s *Slot) WasEvicted() bool { return s.evicted.Load() }

// remoteAddrKey returns the remote address under which a connection is counted. For IPv6 that is the /64, because one client owns all of
// it.
func remoteAddrKey(c net.Conn) netip.Addr {
	from, _ := netip.ParseAddrPort(c.RemoteAddr().String()) // all connections without an address count as one
	return AddrKey(from.Addr().Unmap())
}

// AddrKey returns the address that limits count: an IPv6 client owns a whole /64.
func AddrKey(a netip.Addr) netip.Addr {
	if p, err := a.Prefix(64); err == nil { // an IPv4 address has fewer bits
		return p.Addr()
	}
	return a
}
