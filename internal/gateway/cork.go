package gateway

import (
	"sync"
	"sync/atomic"
	"time"

	"gamed/internal/envelope"
	"gamed/protocol"
)

// overtakeWindow is how long a connection cannot be corked after a push of its player. That push comes from another node than the room's
// broadcast, and may be faster. The broadcast then has nothing to wait for.
const overtakeWindow = time.Second

// CorkedConn is a Conn that can hold back a broadcast until its next write, as TCP_CORK does. A write costs much more than its bytes.
// Nothing waits behind the held frames, and nothing that is sent through a CorkedConn overtakes them.
type CorkedConn struct {
	Conn

	mu          sync.Mutex             // held while the fields below are written
	held        atomic.Pointer[[]byte] // nil: none. It is cleared only after the write, so that other writers wait for mu
	ownPushAtMS int64                  // in Unix milliseconds

	isInterleaved atomic.Bool // the topics take turns in the send queue, so replies have to name theirs
}

const maxJoinedBytes = 16 << 10 // one TLS record. Longer writes are not worth a copy

var joinBuffers = sync.Pool{New: func() any { return new([maxJoinedBytes]byte) }}

// Cork holds frames back until the next write or Uncork. All members of a room share them, so they must not change. If it returns false,
// the caller has to send them.
func (c *CorkedConn) Cork(now time.Time, frames *[]byte) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return now.UnixMilli()-c.ownPushAtMS > overtakeWindow.Milliseconds() && c.held.CompareAndSwap(nil, frames)
}

// expectOwnPush is called before a push of the player's own is sent.
func (c *CorkedConn) expectOwnPush(now time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.ownPushAtMS = now.UnixMilli()
}

// Uncork writes the held frames, if there are any.
func (c *CorkedConn) Uncork() { c.uncorkWith(nil) }

// uncorkWith writes the held frames, if there are any. It reports whether that write has included next.
func (c *CorkedConn) uncorkWith(next []byte) (isSent bool) {
	if c.held.Load() == nil {
		return false
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	held := c.held.Load()
	if held == nil {
		return false
	}
	defer c.held.Store(nil)
	if len(next) == 0 || len(*held)+len(next) > maxJoinedBytes {
		c.Conn.Send(*held)
		return false
	}

	buffer := joinBuffers.Get().(*[maxJoinedBytes]byte)
	defer joinBuffers.Put(buffer)
	c.Conn.Send(append(append(buffer[:0], *held...), next...))
	return true
}

// Send implements Conn.
func (c *CorkedConn) Send(frames []byte) {
	if !c.uncorkWith(frames) {
		c.Conn.Send(frames)
	}
}

// Push implements Conn. Frames with marks get a write of their own, because marks are positions.
func (c *CorkedConn) Push(frames []byte, marks []envelope.Mark) {
	if len(marks) == 0 {
		c.Send(frames)
		return
	}
	c.Uncork()
	c.Conn.Push(frames, marks)
}

// Interleave implements Conn.
func (c *CorkedConn) Interleave() {
	if c.isInterleaved.CompareAndSwap(false, true) {
		c.Conn.Interleave()
	}
}

// Goaway implements Conn.
func (c *CorkedConn) Goaway(code protocol.Code, reason string, retryMS int64) {
	c.Uncork()
	c.Conn.Goaway(code, reason, retryMS)
}

// Close implements Conn.
func (c *CorkedConn) Close() {
	c.Uncork()
	c.Conn.Close()
}
