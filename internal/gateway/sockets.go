package gateway

import (
	"context"
	"slices"
	"sync"
	"time"

	"gamed/internal/base/sched"
	"gamed/internal/base/wait"
	"gamed/protocol"
)

// socketMap is one shard of the connections. Sharding reduces lock contention.
type socketMap struct {
	mu    sync.RWMutex // guards conns
	conns map[uint64]*socket
}

func (g *Gateway) socketMapFor(connID uint64) *socketMap {
	return &g.shards[connID%uint64(len(g.shards))]
}

// findSocket returns a connection by its ID, or nil. socketCache makes the usual case fast: no lock and no map.
func (g *Gateway) findSocket(connID uint64) *socket {
	cached := &g.socketCache[connID%uint64(len(g.socketCache))]
	if sock := cached.Load(); sock != nil && sock.id == connID {
		return sock
	}

	m := g.socketMapFor(connID)
	m.mu.RLock()
	defer m.mu.RUnlock()

	sock := m.conns[connID]
	if sock != nil {
		cached.Store(sock)
	}
	return sock
}

// removeSocket removes a connection, so that findSocket does not return it any more.
func (g *Gateway) removeSocket(sock *socket) {
	id := sock.id
	m := g.socketMapFor(id)
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.conns, id)
	g.socketCache[id%uint64(len(g.socketCache))].CompareAndSwap(sock, nil)
}

// list returns the connections of this shard. The caller can then work on them without holding the lock.
func (m *socketMap) list() []*socket {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return slices.Collect(sched.Values(m.conns))
}

// socketsWithOpenCalls are the connections with open calls. Only these are checked regularly: of 100,000 players, most are idle at any
// moment.
type socketsWithOpenCalls struct {
	mu  sync.Mutex // guards all; locked after a socket's mutex, never before it
	all map[uint64]*socket
}

// add records that a socket has open calls. The caller holds the socket's mutex.
func (b *socketsWithOpenCalls) add(sock *socket) {
	if sock.isBusy {
		return
	}
	sock.isBusy = true
	b.mu.Lock()
	defer b.mu.Unlock()
	b.all[sock.id] = sock
}

// remove records that a socket has no open call any more. The caller holds the socket's mutex.
func (b *socketsWithOpenCalls) remove(sock *socket) {
	sock.isBusy = false
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.all, sock.id)
}

func (b *socketsWithOpenCalls) list() []*socket {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Collect(sched.Values(b.all))
}

// allSockets yields every socket. It holds no lock meanwhile.
func (g *Gateway) allSockets(yield func(*socket) bool) {
	for i := range g.shards {
		for _, sock := range g.shards[i].list() {
			if !yield(sock) {
				return
			}
		}
	}
}

// Conn returns the connection with this ID, or nil if it has ended.
func (g *Gateway) Conn(id uint64) *CorkedConn {
	if sock := g.findSocket(id); sock != nil {
		return &sock.conn
	}
	return nil
}

// SendAll sends frames that are not urgent to every client, until ctx is done. Unlike the other methods it blocks: it pauses so that it
// writes only a fifth of the time, so that a node which is taking over players has time for them. giveWay is called in each pause, and may
// extend it.
func (g *Gateway) SendAll(ctx context.Context, frames []byte, giveWay func()) {
	sent := 0
	began := time.Now()
	for sock := range g.allSockets {
		sock.conn.Send(frames)
		sent++
		if sent%250 == 0 {
			if !wait.Sleep(ctx, min(4*time.Since(began), time.Second)) {
				return
			}
			giveWay()
			began = time.Now()
		}
	}
}

// SendAllAtOnce sends frames to every client that has got WELCOME.
func (g *Gateway) SendAllAtOnce(frames []byte) {
	for sock := range g.allSockets {
		sock.mu.Lock()
		if sock.isWelcomed() {
			sock.conn.Send(frames)
		}
		sock.mu.Unlock()
	}
}

// GoawayAll closes all connections with GOAWAY. The clients reconnect after minRetryMS, plus up to 1.5 s of jitter.
func (g *Gateway) GoawayAll(code protocol.Code, reason string, minRetryMS int64) {
	for sock := range g.allSockets {
		sock.mu.Lock()
		sock.wasSentAway = true
		sock.mu.Unlock()

		sock.conn.Goaway(code, reason, minRetryMS+sched.Rand().Int64N(1500))
		sock.mu.Lock()
		// The client retries its pending requests.
		sock.hello = nil
		sock.calls = openCalls{}
		sock.mu.Unlock()
	}
}
