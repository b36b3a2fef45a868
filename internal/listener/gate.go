package listener

import (
	"maps"
	"net/netip"
	"sync"

	"gamed/internal/limit"
)

// gate limits the open connections and the new connections per second of each address. Loopback has no limit. For IPv6 the address is the
// /64 network, because one customer usually owns all of it.
type gate struct {
	maxConns int
	rate     rateLimit

	mu    sync.Mutex // guards the fields below
	addrs map[netip.Addr]*visitor
	swept int64
}

// visitor is what the gate knows of one address.
type visitor struct {
	conns  int
	bucket bucket
}

func newGate(maxConns int, rate rateLimit) *gate {
	return &gate{maxConns: maxConns, rate: rate, addrs: map[netip.Addr]*visitor{}}
}

func exempt(a netip.Addr) bool { return a.IsLoopback() || !a.IsValid() }

// enter counts a new connection. If a limit is reached, it returns false and which limit.
func (g *gate) enter(a netip.Addr, now int64) (refusal, bool) {
	if exempt(a) {
		return 0, true
	}

	g.mu.Lock()
	defer g.mu.Unlock()

	v := g.visitor(a, now)
	if ok, _, _ := v.bucket.take(now, g.rate); !ok {
		return refuseAddrRate, false
	}
	if v.conns >= g.maxConns {
		return refuseAddr, false
	}

	v.conns++
	return 0, true
}

// allows counts an event that opens no connection against the rate. Loopback is limited too.
func (g *gate) allows(a netip.Addr, now int64) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	ok, _, _ := g.visitor(a, now).bucket.take(now, g.rate)
	return ok
}

// visitor returns the entry of an address, and makes it if there is none. g.mu is held.
func (g *gate) visitor(a netip.Addr, now int64) *visitor {
	g.sweep(now)
	a = limit.Subject(a)
	v := g.addrs[a]
	if v == nil {
		v = &visitor{}
		g.addrs[a] = v
	}
	return v
}

// leave notes that a connection from this address has been closed.
func (g *gate) leave(a netip.Addr) {
	if exempt(a) {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if v := g.addrs[limit.Subject(a)]; v != nil && v.conns > 0 {
		v.conns--
	}
}

// busiest returns the address with the most connections, and their number; -1 if no address has any.
func (g *gate) busiest() (addr string, conns int64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	conns = -1
	for a, v := range g.addrs {
		if n := int64(v.conns); n > max(conns, 0) {
			addr = a.String()
			conns = n
		}
	}
	return addr, conns
}

// sweep removes addresses that have no open connection and a full allowance. It does so at most once a second. g.mu is held.
func (g *gate) sweep(now int64) {
	if now-g.swept < ratePause {
		return
	}
	g.swept = now
	maps.DeleteFunc(g.addrs, func(_ netip.Addr, v *visitor) bool { return v.conns == 0 && v.bucket.used <= now })
}
