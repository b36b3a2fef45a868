package listener

import (
	"maps"
	"net/netip"
	"sync"

	"gamed/internal/base/limit"
)

// addrLimiter limits the open connections and the new connections per second of each address. Loopback has no limit. For IPv6 the address
// is the /64 network, because one customer usually owns all of it.
type addrLimiter struct {
	maxConns int
	rate     limit.Rate

	mu      sync.Mutex // guards the fields below
	addrs   map[netip.Addr]*addrUsage
	sweptAt int64
}

// addrUsage is the limiter's state for one address.
type addrUsage struct {
	conns  int
	bucket limit.Bucket
}

func newAddrLimiter(maxConns int, rate limit.Rate) *addrLimiter {
	return &addrLimiter{maxConns: maxConns, rate: rate, addrs: map[netip.Addr]*addrUsage{}}
}

func isExempt(a netip.Addr) bool { return a.IsLoopback() || !a.IsValid() }

// tryAddConn counts a new connection. If a limit is reached, it returns false and which limit.
func (l *addrLimiter) tryAddConn(a netip.Addr, now int64) (reason refusalReason, isAllowed bool) {
	if isExempt(a) {
		return 0, true
	}

	l.mu.Lock()
	defer l.mu.Unlock()

	usage := l.getOrCreateUsage(a, now)
	if !usage.bucket.Take(now, l.rate) {
		return refuseAddrRate, false
	}
	if usage.conns >= l.maxConns {
		return refuseAddr, false
	}

	usage.conns++
	return 0, true
}

// allowRequest applies the rate limit to an event that opens no connection. Loopback is limited too.
func (l *addrLimiter) allowRequest(a netip.Addr, now int64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.getOrCreateUsage(a, now).bucket.Take(now, l.rate)
}

// hasRoomForIdleConn reports whether the address uses at most half of its connection limit. Beyond that, idle HTTP connections would use up
// the slots that players at this address need.
func (l *addrLimiter) hasRoomForIdleConn(a netip.Addr) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	usage := l.addrs[limit.AddrKey(a)]
	return usage == nil || usage.conns <= l.maxConns/2
}

// getOrCreateUsage returns the entry of an address, and creates it if needed. l.mu is held.
func (l *addrLimiter) getOrCreateUsage(a netip.Addr, now int64) *addrUsage {
	l.evictIdle(now)
	a = limit.AddrKey(a)
	usage := l.addrs[a]
	if usage == nil {
		usage = &addrUsage{}
		l.addrs[a] = usage
	}
	return usage
}

// removeConn records that a connection from this address has been closed.
func (l *addrLimiter) removeConn(a netip.Addr) {
	if isExempt(a) {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if usage := l.addrs[limit.AddrKey(a)]; usage != nil && usage.conns > 0 {
		usage.conns--
	}
}

// busiestAddr returns the address with the most connections, and their number; -1 if no address has any.
func (l *addrLimiter) busiestAddr() (addr string, conns int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	conns = -1
	for a, usage := range l.addrs {
		if n := int64(usage.conns); n > max(conns, 0) {
			addr = a.String()
			conns = n
		}
	}
	return addr, conns
}

// evictIdle removes addresses that have no open connection and a full token bucket. It does so at most once a second. l.mu is held.
func (l *addrLimiter) evictIdle(now int64) {
	if now-l.sweptAt < ratePause {
		return
	}
	l.sweptAt = now
	maps.DeleteFunc(l.addrs, func(_ netip.Addr, usage *addrUsage) bool { return usage.conns == 0 && usage.bucket.IsFull(now) })
}
