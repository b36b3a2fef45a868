package crowd

import (
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// SocketLag measures for how long the load generator holds up one player's pushes and calls, between the socket and the player's code.
// Its results are lower bounds, and never include a delay of the server or the network. The zero value is ready, and safe for concurrent
// use.
type SocketLag struct {
	mu         sync.Mutex
	conn       net.Conn // the player's newest connection
	isLoggedIn bool     // on conn
	calledAt   time.Time
	callLag    *atomic.Int64 // gets the time from calledAt until the next write; nil: no call is being timed
}

// OfPush returns for how long a push that the player got at a given time had been on this machine already. It is 0 on other systems than
// Linux.
func (l *SocketLag) OfPush(gotAt time.Time) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	silence := kernelSilence(l.conn) // before the clock is read, so that a stall in between shortens the result
	return max(silence-time.Since(gotAt), 0)
}

// OfCall times a call that the player makes now, until the next write to the socket. The returned function reports the result. That is 0
// before the write, and if the call has to wait for a login, which depends on the server.
func (l *SocketLag) OfCall() (result func() time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()

	lag := new(atomic.Int64)
	if l.isLoggedIn {
		l.calledAt = time.Now()
		l.callLag = lag
	}
	return func() time.Duration { return time.Duration(lag.Load()) }
}

func (l *SocketLag) recordDial(conn net.Conn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.conn = conn
	l.isLoggedIn = false
	l.callLag = nil
}

func (l *SocketLag) recordLogin() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.isLoggedIn = true
}

func (l *SocketLag) recordWrite() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.callLag != nil {
		l.callLag.Store(int64(time.Since(l.calledAt)))
		l.callLag = nil
	}
}
