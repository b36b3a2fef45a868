package gateway

import (
	"context"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"gamed/internal/wait"
	"gamed/protocol"
)

// socketMap contains a part of the connections. There are several, so that goroutines rarely wait for the same lock.
type socketMap struct {
	mu    sync.RWMutex // guards conns
	conns map[uint64]*socket
}

func (g *Gateway) shard(id uint64) *socketMap { return &g.shards[id%uint64(len(g.shards))] }

// find returns a connection by its ID, or nil. The cache near makes the usual case fast: no lock and no map.
func (g *Gateway) find(id uint64) *socket {
	near := &g.near[id%uint64(len(g.near))]
	if l := near.Load(); l != nil && l.id == id {
		return l
	}

	s := g.shard(id)
	s.mu.RLock()
	defer s.mu.RUnlock()

	l := s.conns[id]
	if l != nil {
		near.Store(l)
	}
	return l
}

// forget removes a connection, so that find does not return it any more.
func (g *Gateway) forget(l *socket) {
	id := l.id
	s := g.shard(id)
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.conns, id)
	g.near[id%uint64(len(g.near))].CompareAndSwap(l, nil)
}

// list returns the connections of this shard. The caller can then work on them without holding the lock.
func (s *socketMap) list() []*socket {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return slices.Collect(maps.Values(s.conns))
}

// busySockets are the connections with open calls. Only these are checked regularly: of 100,000 players, most are silent at any moment.
type busySockets struct {
	mu  sync.Mutex // guards all; locked after a socket's mutex, never before it
	all map[*socket]struct{}
}

// add notes that a socket has open calls. The caller holds the socket's mutex.
func (b *busySockets) add(l *socket) {
	if l.isBusy {
		return
	}
	l.isBusy = true
	b.mu.Lock()
	defer b.mu.Unlock()
	b.all[l] = struct{}{}
}

// remove notes that a socket has no open call any more. The caller holds the socket's mutex.
func (b *busySockets) remove(l *socket) {
	l.isBusy = false
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.all, l)
}

func (b *busySockets) list() []*socket {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Collect(maps.Keys(b.all))
}

// all yields every socket. It holds no lock meanwhile.
func (g *Gateway) all(yield func(*socket) bool) {
	for i := range g.shards {
		for _, l := range g.shards[i].list() {
			if !yield(l) {
				return
			}
		}
	}
}

// Conn returns the connection with this ID, or nil if it has ended.
func (g *Gateway) Conn(id uint64) Conn {
	if l := g.find(id); l != nil {
		return l.conn
	}
	return nil
}

// SendAll sends frames that are not urgent to every client, until ctx ends. Unlike the other methods it blocks: it writes for a fifth
// of the time, so that a node which is taking over players has time for them.
func (g *Gateway) SendAll(ctx context.Context, frames []byte) {
	sent := 0
	began := time.Now()
	for l := range g.all {
		l.conn.Send(frames)
		sent++
		if sent%250 == 0 {
			if !wait.Sleep(ctx, min(4*time.Since(began), time.Second)) {
				return
			}
			began = time.Now()
		}
	}
}

// SendAway closes all connections with GOAWAY. The clients come back after first milliseconds, spread over another 1.5 s.
func (g *Gateway) SendAway(code protocol.Code, reason string, first int64) {
	for l := range g.all {
		l.conn.Goaway(code, reason, first+rand.Int64N(1500))
		l.mu.Lock()
		// the client sends them again
		l.hello = nil
		l.calls = openCalls{}
		l.mu.Unlock()
	}
}
