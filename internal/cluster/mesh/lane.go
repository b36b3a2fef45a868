package mesh

import (
	"crypto/tls"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"gamed/internal/envelope"
)

// lane is one connection of a link. This file sends, reader.go receives.
//
// Senders append frames to buf under the lock. The lane's writer takes the whole buffer and writes it at once, while senders fill the other
// buffer. So frames leave in the order in which they were appended, and under load many frames share one write.
//
// On a quiet node the sender writes by itself, because waking the writer costs more than the write. See loadMeter.
type lane struct {
	link        *link
	kind        Lane
	conn        net.Conn
	nonblocking nonblockingConn // conn, or the connection below its TLS; nil: only the writer may write
	liveness
	metrics   *laneMetrics
	maxBytes  int
	maxFrames int

	mu                  sync.Mutex // guards what follows
	hasWork             sync.Cond  // the writer waits for it while there is nothing to write
	isIdle              bool       // the writer is waiting, and no sender writes inline
	hasUnsentTail       bool       // the kernel has not taken all that a sender wrote
	isClosed            bool       // the link has closed
	buf                 []byte     // queued frames
	frames              int        // number of envelopes in buf
	spare               []byte     // the second buffer, while it is not being written
	heartbeats          []byte     // queued pings and pongs; they are written first
	spareHeartbeats     []byte     // their second buffer
	inFlight            []byte     // the buffer that is being written
	inFlightFrames      int        // number of envelopes in inFlight
	isWritingHeartbeats bool       // inFlight contains pings and pongs
	smallBatches        int        // number of batches in a row that did not need a large buffer
}

// nonblockingConn is a connection that can be written and read without blocking.
type nonblockingConn interface {
	// readOnReadiness calls read whenever bytes arrive. From then on Read returns syscall.EAGAIN instead of blocking. After a short read it
	// does so without asking the kernel, unless the reader expects more. So an EOF that arrived with the last bytes may only show after the
	// next Write. Close waits until read has returned.
	readOnReadiness(read func() (isOver bool), expectsMore func() bool) error
	// writeNonblocking writes through this connection, or through TLS on top of it. Its next Write sends what the kernel did not take.
	writeNonblocking(through net.Conn, b []byte) (isWhole bool, err error)
	io.Writer
}

// loadMeter estimates whether a node is lightly loaded. A busy one leaves all writing to the lanes' writers: a write for each frame would
// cost it five to fifteen times as much. Each frame counts as frameTime of work, and the load is the time when that work ends.
type loadMeter struct{ busyUntil atomic.Int64 }

const (
	frameTime  = 100 * time.Microsecond // so a node is quiet below 10,000 frames a second
	quietBurst = 4 * frameTime
	maxLoad    = 5 * time.Millisecond // a node counts as quiet again this long after a burst
)

// addFrames counts frames. Two calls at the same moment may count as one, which does no harm.
func (l *loadMeter) addFrames(now time.Duration, frames int) {
	until := max(time.Duration(l.busyUntil.Load()), now) + time.Duration(frames)*frameTime
	l.busyUntil.Store(int64(min(until, now+maxLoad)))
}

func (l *loadMeter) isLoadLow(now time.Duration) bool {
	return time.Duration(l.busyUntil.Load()) < now+quietBurst
}

const (
	maxKeptBuffer     = 256 << 10 // a buffer that has grown beyond this many bytes is freed after shrinkAfter small batches
	shrinkAfter       = 256
	maxHeartbeatBytes = 64 << 10 // largest total of waiting pings and pongs, in bytes; further ones are not sent
)

func newLane(l *link, kind Lane, c net.Conn) *lane {
	o := &l.mesh.opt
	a := &lane{link: l, kind: kind, conn: c, metrics: &l.peer.metrics.lanes[kind], maxBytes: o.QueueBytes, maxFrames: o.QueueCount}
	if kind == Control {
		a.maxBytes = o.ControlBytes
		a.maxFrames = o.ControlCount
	}

	a.hasWork.L = &a.mu
	if secure, ok := c.(*tls.Conn); ok {
		c = secure.NetConn()
	}

	a.nonblocking, _ = c.(nonblockingConn)
	return a
}

// enqueueEnvelope appends a frame.
func (l *lane) enqueueEnvelope(e *envelope.Envelope) error {
	l.mu.Lock()
	if l.isClosed {
		return l.unlockAndCountDrop(DropNoLink, ErrNoLink)
	}

	maxBytes, maxFrames := l.maxBytes, l.maxFrames
	if e.Kind.UsesReserve() {
		maxBytes *= 2
		maxFrames *= 2
	}

	was := len(l.buf)
	waiting := was + len(l.inFlight)
	if waiting > 0 && waiting+len(e.Payload) > maxBytes || l.frames+l.inFlightFrames >= maxFrames {
		return l.unlockAndCountDrop(DropBusy, ErrBusy)
	}

	buf, ok := appendEnvelope(l.buf, e)
	if !ok {
		l.buf = buf
		return l.unlockAndCountDrop(DropTooLarge, ErrTooLarge)
	}
	if waiting > 0 && len(buf)+len(l.inFlight) > maxBytes {
		l.buf = buf[:was]
		return l.unlockAndCountDrop(DropBusy, ErrBusy)
	}

	l.buf = buf
	l.frames++
	l.unlockAndFlush()
	return nil
}

// unlockAndFlush releases lane.mu, and makes sure that the waiting frames are written.
func (l *lane) unlockAndFlush() {
	wasIdle := l.isIdle
	m := l.link.mesh
	l.isIdle = false
	if wasIdle && l.nonblocking != nil && m.load.isLoadLow(m.sinceStart()) {
		l.writeInline()
	}

	needsWriter := wasIdle && !l.isIdle
	l.mu.Unlock()
	if needsWriter {
		l.hasWork.Signal()
	}
}

// writeInline does one write on the sender's goroutine, and leaves the lane idle if nothing remains. It releases lane.mu meanwhile.
func (l *lane) writeInline() {
	out := l.takeWriteBuffer()
	if out == nil {
		return
	}
	l.mu.Unlock()

	isWhole, err := l.nonblocking.writeNonblocking(l.conn, out)
	l.countWriteAndCloseOnError(err)
	l.mu.Lock()
	l.recycleWrittenBuffer()
	l.hasUnsentTail = !isWhole
	l.isIdle = isWhole && len(l.buf)+len(l.heartbeats) == 0
}

// unlockAndCountDrop counts an envelope that is not sent. It releases lane.mu.
func (l *lane) unlockAndCountDrop(why DropReason, err error) error {
	l.mu.Unlock()
	l.metrics.dropped[why].Inc()
	return err
}

// writeLoop is the lane's writing goroutine. It closes the link when the connection fails. It returns after closeSendQueue.
func (l *lane) writeLoop() {
	for {
		to, out := l.waitForNextWrite()
		if to == nil {
			return
		}
		_, err := to.Write(out)
		l.countWriteAndCloseOnError(err)
		if err != nil {
			return
		}
	}
}

func (l *lane) countWriteAndCloseOnError(err error) {
	l.metrics.writes.Inc()
	if err != nil {
		l.link.close(closeReasonOf(err), err)
	}
}

// waitForNextWrite recycles the buffer that was written and waits for the next write. It returns nil when the link has closed.
func (l *lane) waitForNextWrite() (to io.Writer, out []byte) {
	l.mu.Lock()
	defer l.mu.Unlock()

	l.recycleWrittenBuffer()
	for !l.isClosed {
		if l.hasUnsentTail {
			l.hasUnsentTail = false
			return l.nonblocking, nil
		}
		out = l.takeWriteBuffer()
		if out != nil {
			return l.conn, out
		}
		l.isIdle = true
		l.hasWork.Wait()
	}
	return nil, nil
}

// takeWriteBuffer returns the next buffer to write, or nil. lane.mu must be held.
func (l *lane) takeWriteBuffer() []byte {
	switch {
	case len(l.heartbeats) > 0:
		l.inFlight = l.heartbeats
		l.inFlightFrames = 0
		l.isWritingHeartbeats = true
		l.heartbeats = l.spareHeartbeats
		l.spareHeartbeats = nil
	case len(l.buf) > 0:
		l.inFlight = l.buf
		l.inFlightFrames = l.frames
		l.isWritingHeartbeats = false
		l.buf = l.spare
		l.frames = 0
		l.spare = nil
		l.link.mesh.load.addFrames(l.link.mesh.sinceStart(), l.inFlightFrames)
	}
	return l.inFlight
}

// recycleWrittenBuffer counts what was written and keeps its buffer for reuse. lane.mu must be held.
func (l *lane) recycleWrittenBuffer() {
	if len(l.inFlight) == 0 {
		return
	}

	l.metrics.bytesOut.Add(float64(len(l.inFlight)))
	if l.isWritingHeartbeats {
		l.spareHeartbeats = l.inFlight[:0]
	} else {
		l.metrics.framesOut.Add(float64(l.inFlightFrames))
		l.spare = l.inFlight[:0]
		l.smallBatches++
		if cap(l.inFlight) <= maxKeptBuffer || len(l.inFlight) > maxKeptBuffer {
			l.smallBatches = 0
		} else if l.smallBatches > shrinkAfter {
			l.smallBatches = 0
			l.spare = nil
		}
	}

	l.inFlight = nil
	l.inFlightFrames = 0
}

// closeSendQueue closes the sending side. Queued frames are lost. The connection must already be closed, because the writer may still be
// writing.
func (l *lane) closeSendQueue() {
	l.mu.Lock()
	lost := l.frames + l.inFlightFrames
	l.isClosed = true
	l.buf = nil
	l.heartbeats = nil
	l.frames = 0
	l.mu.Unlock()
	l.hasWork.Signal()
	l.metrics.dropped[DropLost].Add(float64(lost))
}

// sendPing queues a heartbeat.
func (l *lane) sendPing(now time.Duration) {
	var state []byte
	if l.kind == Control {
		state = l.link.mesh.localStatePayload()
	}
	seq := l.liveness.recordPing(now)
	l.enqueueHeartbeat(func(b []byte) []byte { return appendPing(b, seq, state) })
}

// enqueueHeartbeat queues a ping or pong in front of all waiting envelopes.
func (l *lane) enqueueHeartbeat(appendHeartbeat func([]byte) []byte) {
	l.mu.Lock()
	if !l.isClosed && len(l.heartbeats) < maxHeartbeatBytes {
		l.heartbeats = appendHeartbeat(l.heartbeats)
	}
	l.unlockAndFlush()
}

func (l *lane) queuedBytes() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.buf) + len(l.inFlight)
}

func (l *lane) updateGauges() {
	l.metrics.queue.Set(float64(l.queuedBytes()))
	l.metrics.rtt.Set(time.Duration(l.rtt.Load()).Seconds())
}

// localStatePayload returns the state that Options.LocalState gives, or nil if it is too long.
func (m *Mesh) localStatePayload() []byte {
	s := m.opt.LocalState()
	if len(s) > MaxState {
		m.log.Error("mesh: the hello state is too long and not sent", "bytes", len(s), "limit", MaxState)
		return nil
	}
	return s
}
