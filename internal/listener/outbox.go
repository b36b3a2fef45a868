package listener

import (
	"sync"

	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/protocol"
)

// scratch recycles the buffers for one Send or one read.
var scratch = sync.Pool{New: func() any { return &buffer{bytes: make([]byte, 0, 4096)} }}

type buffer struct{ bytes []byte }

func lend() *buffer {
	s := scratch.Get().(*buffer)
	s.bytes = s.bytes[:0]
	return s
}

func giveBack(s *buffer) {
	if cap(s.bytes) <= 256<<10 {
		scratch.Put(s)
	}
}

// put writes binary frames in the client's dialect. c.mu is held.
func (c *Conn) put(frames []byte) {
	if c.talk == dialectBinary {
		c.write(frames, false)
		return
	}
	s := lend()
	s.bytes = c.translate(s.bytes, frames)
	if len(s.bytes) > 0 {
		c.write(s.bytes, false)
	}
	giveBack(s)
}

// translate appends binary frames in the client's dialect. A frame that the dialect cannot express is dropped and counted. c.mu is held.
func (c *Conn) translate(dst, frames []byte) []byte {
	for frame, rest := envelope.CutFrame(frames); frame != nil; frame, rest = envelope.CutFrame(rest) {
		body := frame[protocol.LengthSize:]
		var (
			next []byte
			err  error
		)
		switch c.talk {
		case dialectJSON:
			next, err = protocol.FrameToJSON(dst, body)
		case dialectWords:
			next, err = c.words.show(dst, body)
		case dialectWebJSON, dialectWebBinary:
			next, err = c.webMessage(dst, body)
		default:
			continue
		}

		if err != nil {
			c.srv.metrics.dropped[dropForeign].Inc()
			c.srv.log.Warn("a frame does not fit the client's dialect", "conn", c.id, "player", c.player, "err", err)
			continue
		}
		dst = next
	}
	return dst
}

// write gives bytes in the client's dialect to the kernel. What the kernel does not take goes to the outbox. Two writes may exceed the
// outbox's limit: one into an empty outbox, because a replay can be long, and the connection's last one. c.mu is held.
func (c *Conn) write(b []byte, last bool) {
	if c.blocked.Load() {
		if o := c.out; last {
			o.last = append(o.last, b...)
		} else {
			c.enqueue(&o.queue.common, b, &envelope.Mark{})
		}
		return
	}

	if c.tls == nil {
		c.writeRaw(b)
		return
	}

	s := lend()
	defer giveBack(s)

	var err error
	if s.bytes, err = c.tls.seal(s.bytes, b); err != nil {
		c.endLocked(ending{reason: ReasonTLS})
		return
	}
	c.writeRaw(s.bytes)
}

// enqueueFrames puts frames into the outbox, each into its lane and with its mark; see Push. c.mu is held, and bytes wait already.
func (c *Conn) enqueueFrames(frames []byte, marks []envelope.Mark) {
	s := lend()
	q := &c.out.queue
	defer giveBack(s)

	for at := 0; at < len(frames) && !c.ending(); {
		m := envelope.Mark{End: len(frames)}
		hasTopic := false
		switch {
		case len(marks) > 0 && marks[0].Start == at:
			m = marks[0]
			marks = marks[1:]
			hasTopic = true
		case c.isInterleaved && at+protocol.LengthSize <= len(frames):
			m.End = min(at+protocol.LengthSize+frameLen(frames[at:]), len(frames))
			push, isPush := protocol.ParsePush(frames[at+protocol.LengthSize : m.End])
			m.Topic = string(push.Topic)
			hasTopic = isPush
		case len(marks) > 0:
			m.End = marks[0].Start
		}

		b := frames[at:m.End]
		l := &q.common
		at = m.End
		if hasTopic && c.isInterleaved {
			l = q.laneOf(m.Topic)
		}
		if c.talk != dialectBinary {
			s.bytes = c.translate(s.bytes[:0], b)
			b = s.bytes
		}
		if len(b) > 0 {
			c.enqueue(l, b, &m)
		}
	}
}

// enqueue puts bytes in the client's dialect into a lane. c.mu is held.
func (c *Conn) enqueue(l *lane, b []byte, m *envelope.Mark) {
	var p *piece
	o := c.out
	n := len(b) + markCost
	switch m.Class {
	case part.ClassLatest:
		p = o.queue.latest[latestID{m.Topic, m.Key}]
		if p != nil {
			o.mark -= o.queue.remove(p)
			c.srv.metrics.dropped[dropConflated].Inc()
		}
		if !c.makeRoom(l, n) {
			return
		}

	case part.ClassDroppable:
		c.dropFor(n)
		if c.waiting()+n > c.srv.opt.droppableBytes() {
			c.srv.metrics.dropped[dropDroppable].Inc()
			return
		}

	default:
		if c.makeRoom(l, len(b)) {
			o.queue.add(l, b)
		}
		return
	}
	o.queue.addMarked(l, p, b, m)
}

// dropFor drops all droppable pushes if n more bytes would exceed droppableBytes. c.mu is held.
func (c *Conn) dropFor(n int) {
	if o := c.out; o.queue.droppable > 0 && c.waiting()+n > c.srv.opt.droppableBytes() {
		dropped, old := o.queue.drop()
		o.mark -= old
		c.srv.metrics.dropped[dropDroppable].Add(float64(dropped))
	}
}

// makeRoom reports whether n more bytes may wait in a lane. If not, it closes the connection: the client reads too slowly. c.mu is held.
func (c *Conn) makeRoom(l *lane, n int) bool {
	c.dropFor(n)
	q := &c.out.queue
	all := c.waiting() + n
	limit := c.srv.opt.OutboxBytes
	if inOtherLanes := q.size - l.size; all-inOtherLanes <= limit && all <= heldOutboxes*limit {
		return true
	}

	e := refusing(protocol.CodeSlowConsumer, "you do not read what is sent")
	if c.isInterleaved { // the quiet topics wait until the client has resumed, so neither the backlog nor a pause may delay that
		q.cutBacklogs()
		e.retryMS = 0
	}

	c.endLocked(e)
	return false
}

// writeRaw writes bytes as they are, already encrypted if the connection has TLS. c.mu is held.
func (c *Conn) writeRaw(b []byte) {
	c.srv.metrics.bytesOut.Add(float64(len(b)))
	if c.blocked.Load() {
		c.out.bytes = append(c.out.bytes, b...)
		return
	}

	n, err := c.transport.write(b)
	if err != nil {
		c.endLocked(ending{reason: ReasonReset})
		return
	}
	if n < len(b) {
		c.block(b[n:])
	}
}

// outbox contains what waits for the client. A connection has one only while something waits, so most have none.
type outbox struct {
	held  []byte // binary frames that wait for WELCOME
	bytes []byte // bytes that are being written, encrypted if there is TLS; the kernel has taken the first part of them
	sent  int    // how many of them the kernel has taken
	queue queue  // what is written after them
	last  []byte // GOAWAY and the Close frame, which are written after all lanes
	bye   bool   // end the TLS stream after everything else
	mark  int    // so many of the waiting bytes must have left at the time by; otherwise the client is too slow
	by    int64  // a time on the clock

	drained chan struct{} // if set, it is closed when nothing waits any more
}

// waiting returns how many bytes wait for the kernel. c.mu is held.
func (c *Conn) waiting() int {
	if c.out == nil {
		return 0
	}
	return len(c.out.bytes) - c.out.sent + c.out.queue.size + len(c.out.last)
}

// block stores b and waits until the kernel takes it. c.mu is held.
func (c *Conn) block(b []byte) {
	if c.out == nil {
		c.out = &outbox{}
	}
	c.out.bytes = append([]byte(nil), b...)
	c.out.sent = 0
	c.blocked.Store(true)
	c.srv.metrics.blocked.Inc()
	c.await()
	c.transport.awaitWritable()
}

// await sets a new deadline: everything that waits now must leave within WriteTimeout. c.mu is held.
func (c *Conn) await() {
	c.out.queue.turn++
	c.out.mark, c.out.by = c.waiting(), c.srv.clock.now()+int64(c.srv.opt.WriteTimeout)
	c.srv.clock.put(c, c.out.by)
}

// unblock stops waiting for the kernel and drops what is left. c.mu is held.
func (c *Conn) unblock() {
	if !c.blocked.Load() {
		return
	}

	c.blocked.Store(false)
	c.srv.metrics.blocked.Dec()
	if c.out.drained != nil {
		close(c.out.drained)
	}

	if held := c.out.held; held == nil {
		c.out = nil
	} else {
		c.out = &outbox{held: held}
	}
}

// drain writes as much as the kernel takes. It returns true when the outbox is empty or the connection is given up.
func (c *Conn) drain() bool {
	c.mu.Lock()
	defer c.mu.Unlock()

	if !c.blocked.Load() || phase(c.phase.Load()) == phaseClosed {
		return true
	}

	for o := c.out; ; {
		n, err := c.transport.write(o.bytes[o.sent:])
		if err != nil {
			c.abandonLocked(ReasonReset)
		}

		o.sent += n
		o.mark -= n
		switch {
		case c.ending() && c.end.abandon:
		case o.sent < len(o.bytes):
			if o.mark <= 0 && !c.ending() {
				c.await()
			}
			return false
		case c.refill():
			continue
		}

		c.unblock()
		if c.ending() {
			c.transport.poke() // the owner waits for the outbox to become empty
		}
		return true
	}
}

// refill takes the next part of the queue to be written. False: the queue is empty. c.mu is held.
func (c *Conn) refill() bool {
	o := c.out
	if cap(o.bytes) > 2*chunk { // it was a long replay: do not keep so much memory
		o.bytes = nil
	}

	b, cost := o.queue.take(o.bytes[:0])
	o.mark -= cost
	if len(b) == 0 {
		b = o.last
		o.last = nil
	}

	switch {
	case c.tls == nil:
	case len(b) > 0:
		var err error
		if b, err = c.tls.seal(nil, b); err != nil {
			c.abandonLocked(ReasonTLS)
			return false
		}
	case o.bye:
		b = c.tls.bye()
		o.bye = false
	}

	o.bytes = b
	o.sent = 0
	c.srv.metrics.bytesOut.Add(float64(len(b)))
	return len(b) > 0
}

// writeBy checks the deadline of the outbox. If the client has been too slow, it closes the connection. Otherwise it returns the
// deadline, or 0 if nothing waits.
func (c *Conn) writeBy(now int64) int64 {
	if !c.blocked.Load() {
		return 0
	}

	c.mu.Lock()
	defer c.mu.Unlock()

	switch {
	case !c.blocked.Load() || c.ending():
		return 0
	case now < c.out.by:
		return c.out.by
	}

	c.abandonLocked(ReasonSlowConsumer)
	return 0
}
