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
// On a quiet node the sender writes by itself, because waking the writer costs more than the write. See load.
type lane struct {
	link  *link
	which Lane
	conn  net.Conn
	hasty hastyConn // conn, or the connection below its TLS; nil: only the writer may write
	pulse
	metrics   *laneMetrics
	maxBytes  int
	maxFrames int

	mu      sync.Mutex // guards what follows
	more    sync.Cond  // the writer waits for it while there is nothing to write
	idle    bool       // the writer is waiting, and no sender writes in its place
	hasRest bool       // the kernel has not taken all that a sender wrote
	shutUp  bool       // the link has ended
	buf     []byte     // frames that wait
	frames  int        // number of envelopes in buf
	spare   []byte     // the second buffer, while it is not being written
	beats   []byte     // pings and pongs that wait; they are written first
	out     []byte     // the buffer that is being written
	count   int        // number of envelopes in out
	beating bool       // out contains pings and pongs
	lull    int        // number of batches in a row that did not need a large buffer
}

// hastyConn is a connection that can be written and read without waiting.
type hastyConn interface {
	// whenReadable calls read each time that bytes have come. From then on Read returns syscall.EAGAIN instead of waiting. After a short
	// read it does so without asking the kernel, unless the reader expects more. So an end that came with the last bytes may only show
	// after the next Write. Close waits until read has returned.
	whenReadable(read func() (isOver bool), expectsMore func() bool) error
	// writeAtOnce writes through this connection, or through TLS on top of it. Its next Write sends what the kernel did not take.
	writeAtOnce(through net.Conn, b []byte) (isWhole bool, err error)
	io.Writer
}

// load tells whether a node is quiet. A busy one leaves all writing to the lanes' writers: a write for each frame would cost it five to
// fifteen times as much. Each frame counts as frameTime of work, and the load is the time when that work ends.
type load struct{ until atomic.Int64 }

const (
	frameTime  = 100 * time.Microsecond // so a node is quiet below 10,000 frames a second
	quietBurst = 4 * frameTime
	maxLoad    = 5 * time.Millisecond // so soon after a burst the node is quiet again
)

// add counts frames. Two calls at the same moment may count as one, which does no harm.
func (l *load) add(now time.Duration, frames int) {
	until := max(time.Duration(l.until.Load()), now) + time.Duration(frames)*frameTime
	l.until.Store(int64(min(until, now+maxLoad)))
}

func (l *load) isQuiet(now time.Duration) bool { return time.Duration(l.until.Load()) < now+quietBurst }

const (
	keepBuffer = 256 << 10 // a buffer that has grown beyond this many bytes is freed after maxLull small batches
	maxLull    = 256
	maxBeats   = 64 << 10 // largest total of waiting pings and pongs, in bytes; further ones are not sent
)

func newLane(l *link, which Lane, c net.Conn) *lane {
	o := &l.mesh.opt
	a := &lane{link: l, which: which, conn: c, metrics: &l.peer.metrics.lanes[which], maxBytes: o.QueueBytes, maxFrames: o.QueueCount}
	if which == Control {
		a.maxBytes = o.ControlBytes
		a.maxFrames = o.ControlCount
	}

	a.more.L = &a.mu
	if secure, ok := c.(*tls.Conn); ok {
		c = secure.NetConn()
	}

	a.hasty, _ = c.(hastyConn)
	return a
}

// send appends a frame.
func (a *lane) send(e *envelope.Envelope) error {
	a.mu.Lock()
	if a.shutUp {
		return a.drop(DropNoLink, ErrNoLink)
	}

	was := len(a.buf)
	waiting := was + len(a.out)
	if waiting > 0 && waiting+len(e.Payload) > a.maxBytes || a.frames+a.count >= a.maxFrames {
		return a.drop(DropBusy, ErrBusy)
	}

	buf, ok := appendEnvelope(a.buf, e)
	if !ok {
		a.buf = buf
		return a.drop(DropTooLarge, ErrTooLarge)
	}
	if waiting > 0 && len(buf)+len(a.out) > a.maxBytes {
		a.buf = buf[:was]
		return a.drop(DropBusy, ErrBusy)
	}

	a.buf = buf
	a.frames++
	a.wake()
	return nil
}

// wake releases lane.mu, and makes sure that the waiting frames are written.
func (a *lane) wake() {
	wasIdle := a.idle
	m := a.link.mesh
	a.idle = false
	if wasIdle && a.hasty != nil && m.load.isQuiet(m.now()) {
		a.sendInPlace()
	}

	needsWriter := wasIdle && !a.idle
	a.mu.Unlock()
	if needsWriter {
		a.more.Signal()
	}
}

// sendInPlace does one write in place of the writer, and leaves the lane idle if nothing remains. It releases lane.mu meanwhile.
func (a *lane) sendInPlace() {
	out := a.take()
	if out == nil {
		return
	}
	a.mu.Unlock()

	isWhole, err := a.hasty.writeAtOnce(a.conn, out)
	a.wrote(err)
	a.mu.Lock()
	a.done()
	a.hasRest = !isWhole
	a.idle = isWhole && len(a.buf)+len(a.beats) == 0
}

// drop counts an envelope that is not sent. It releases lane.mu.
func (a *lane) drop(why Drop, err error) error {
	a.mu.Unlock()
	a.metrics.dropped[why].Inc()
	return err
}

// write is the lane's writing goroutine. It ends the link when the connection fails. It returns after shut.
func (a *lane) write() {
	for {
		to, out := a.next()
		if to == nil {
			return
		}
		_, err := to.Write(out)
		a.wrote(err)
		if err != nil {
			return
		}
	}
}

func (a *lane) wrote(err error) {
	a.metrics.writes.Inc()
	if err != nil {
		a.link.close(closeOf(err), err)
	}
}

// next returns the buffer that was written and waits for the next write. It returns nil when the link has ended.
func (a *lane) next() (to io.Writer, out []byte) {
	a.mu.Lock()
	defer a.mu.Unlock()

	a.done()
	for !a.shutUp {
		if a.hasRest {
			a.hasRest = false
			return a.hasty, nil
		}
		out = a.take()
		if out != nil {
			return a.conn, out
		}
		a.idle = true
		a.more.Wait()
	}
	return nil, nil
}

// take returns the next buffer to write, or nil. lane.mu must be held.
func (a *lane) take() []byte {
	switch {
	case len(a.beats) > 0:
		a.out = a.beats
		a.count = 0
		a.beating = true
		a.beats = nil
	case len(a.buf) > 0:
		a.out = a.buf
		a.count = a.frames
		a.beating = false
		a.buf = a.spare
		a.frames = 0
		a.spare = nil
		a.link.mesh.load.add(a.link.mesh.now(), a.count)
	}
	return a.out
}

// done counts what was written and keeps its buffer for reuse. lane.mu must be held.
func (a *lane) done() {
	if len(a.out) == 0 {
		return
	}

	a.metrics.bytesOut.Add(float64(len(a.out)))
	if !a.beating {
		a.metrics.framesOut.Add(float64(a.count))
		a.spare = a.out[:0]
		if cap(a.out) <= keepBuffer || len(a.out) > keepBuffer {
			a.lull = 0
		} else if a.lull++; a.lull > maxLull {
			a.lull = 0
			a.spare = nil
		}
	}

	a.out = nil
	a.count = 0
}

// shut ends the sending side. Frames that wait are lost. The connection must already be closed, because the writer may still be writing.
func (a *lane) shut() {
	a.mu.Lock()
	lost := a.frames + a.count
	a.shutUp = true
	a.buf = nil
	a.beats = nil
	a.frames = 0
	a.mu.Unlock()
	a.more.Signal()
	a.metrics.dropped[DropLost].Add(float64(lost))
}

// ping queues a heartbeat.
func (a *lane) ping(now time.Duration) {
	var state []byte
	if a.which == Control {
		state = a.link.mesh.state()
	}
	seq := a.pulse.ping(now)
	a.beat(func(b []byte) []byte { return appendPing(b, seq, state) })
}

// beat queues a ping or pong in front of all waiting envelopes.
func (a *lane) beat(add func([]byte) []byte) {
	a.mu.Lock()
	if !a.shutUp && len(a.beats) < maxBeats {
		a.beats = add(a.beats)
	}
	a.wake()
}

func (a *lane) queuedBytes() int {
	a.mu.Lock()
	defer a.mu.Unlock()
	return len(a.buf) + len(a.out)
}

func (a *lane) gauge() {
	a.metrics.queue.Set(float64(a.queuedBytes()))
	a.metrics.rtt.Set(time.Duration(a.rtt.Load()).Seconds())
}

// state returns the state that Options.Hello gives, or nil if it is too long.
func (m *Mesh) state() []byte {
	s := m.opt.Hello()
	if len(s) > MaxState {
		m.log.Error("mesh: the hello state is too long and not sent", "bytes", len(s), "limit", MaxState)
		return nil
	}
	return s
}
