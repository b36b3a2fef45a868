package mesh

import (
	"net"
	"sync"
	"time"

	"gamed/internal/envelope"
)

// lane is one connection of a link. This file sends, reader.go receives.
//
// Senders append frames to buf under the lock. The lane's writer takes the whole buffer and writes it at once, while senders fill the other
// buffer. So frames leave in the order in which they were appended, and under load many frames share one write.
//
// The alternative was measured: a sender that writes by itself when nobody else does. It was never cheaper, and in batches it cost five to
// fifteen times as much.
type lane struct {
	link  *link
	which Lane
	conn  net.Conn
	pulse
	metrics   *laneMetrics
	maxBytes  int
	maxFrames int

	mu      sync.Mutex // guards what follows
	more    sync.Cond  // the writer waits for it while there is nothing to write
	idle    bool       // the writer is waiting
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

const (
	keepBuffer = 256 << 10 // a buffer that has grown beyond this many bytes is freed after maxLull small batches
	maxLull    = 256
	maxBeats   = 64 << 10 // largest total of waiting pings and pongs, in bytes; further ones are not sent
)

func newLane(l *link, which Lane, c net.Conn) *lane {
	o := &l.mesh.opt
	a := &lane{link: l, which: which, conn: c, metrics: &l.peer.metrics.lanes[which], maxBytes: o.QueueBytes, maxFrames: o.QueueCount}
	if which == Control {
		a.maxBytes, a.maxFrames = o.ControlBytes, o.ControlCount
	}
	a.more.L = &a.mu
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

// wake releases lane.mu, and wakes the writer if that is idle.
func (a *lane) wake() {
	wasIdle := a.idle
	a.idle = false
	a.mu.Unlock()
	if wasIdle {
		a.more.Signal()
	}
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
		out := a.next()
		if out == nil {
			return
		}
		_, err := a.conn.Write(out)
		a.metrics.writes.Inc()
		if err != nil {
			a.link.close(closeOf(err), err)
			return
		}
	}
}

// next returns the buffer that was written and waits for the next one. It returns nil when the link has ended.
func (a *lane) next() []byte {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.done()
	for !a.shutUp {
		switch {
		case len(a.beats) > 0:
			a.out, a.count, a.beating, a.beats = a.beats, 0, true, nil
			return a.out
		case len(a.buf) > 0:
			a.out, a.count, a.beating = a.buf, a.frames, false
			a.buf, a.frames, a.spare = a.spare, 0, nil
			return a.out
		}
		a.idle = true
		a.more.Wait()
	}
	return nil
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
			a.lull, a.spare = 0, nil
		}
	}
	a.out, a.count = nil, 0
}

// shut ends the sending side. Frames that wait are lost. The connection must already be closed, because the writer may still be writing.
func (a *lane) shut() {
	a.mu.Lock()
	lost := a.frames + a.count
	a.shutUp, a.buf, a.beats, a.frames = true, nil, nil, 0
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
