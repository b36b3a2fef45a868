package listener

import (
	"sync"

	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/wire"
	"gamed/protocol"
)

// bufferPool recycles the buffers for one Send or one read.
var bufferPool = sync.Pool{New: func() any { return &buffer{bytes: make([]byte, 0, 4096)} }}

type buffer struct{ bytes []byte }

func getBuffer() *buffer {
	s := bufferPool.Get().(*buffer)
	s.bytes = s.bytes[:0]
	return s
}

func putBuffer(s *buffer) {
	if cap(s.bytes) <= 256<<10 {
		bufferPool.Put(s)
	}
}

// writeInClientDialect writes binary frames in the client's dialect. c.mu is held.
func (c *Conn) writeInClientDialect(frames []byte) {
	if c.dialect == dialectBinary {
		c.writeOrEnqueue(frames, false)
		return
	}
	s := getBuffer()
	s.bytes = c.appendInDialect(s.bytes, frames)
	if len(s.bytes) > 0 {
		c.writeOrEnqueue(s.bytes, false)
	}
	putBuffer(s)
}

// appendInDialect appends binary frames in the client's dialect. A frame that the dialect cannot express is dropped and counted. c.mu is
// held.
func (c *Conn) appendInDialect(dst, frames []byte) []byte {
	for frame, rest := envelope.CutFrame(frames); frame != nil; frame, rest = envelope.CutFrame(rest) {
		body := frame[wire.LengthSize:]
		var (
			next []byte
			err  error
		)
		switch c.dialect {
		case dialectJSON:
			next, err = c.srv.frameCache.appendFrame(dst, body, wireFormat{dialect: dialectJSON})
		case dialectWords:
			next, err = c.words.AppendFrame(dst, body)
		case dialectWebJSON, dialectWebBinary:
			next, err = c.srv.frameCache.appendFrame(dst, body, wireFormat{dialect: c.dialect, window: c.web.window})
		default:
			continue
		}

		if err != nil {
			c.srv.metrics.dropped[dropNotInDialect].Inc()
			c.srv.log.Warn("a frame cannot be encoded in the client's dialect", "conn", c.id, "player", c.player, "err", err)
			continue
		}
		dst = next
	}
	return dst
}

// writeOrEnqueue gives bytes in the client's dialect to the kernel. What the kernel does not take goes to the send queue. Two kinds of
// write may exceed the send queue's limit: a write into an empty queue, because the replay of missed pushes can be long, and the
// connection's final write. c.mu is held.
func (c *Conn) writeOrEnqueue(b []byte, isFinal bool) {
	if c.blocked.Load() {
		if o := c.sendQueue; isFinal {
			o.final = append(o.final, b...)
		} else {
			c.enqueueReplaceOrDrop(&o.backlog.common, b, &envelope.Mark{})
		}
		return
	}

	if c.tls == nil {
		c.writeRaw(b)
		return
	}

	s := getBuffer()
	defer putBuffer(s)

	var err error
	if s.bytes, err = c.tls.appendEncrypted(s.bytes, b); err != nil {
		c.requestCloseLocked(closeInfo{reason: ReasonTLS})
		return
	}
	c.writeRaw(s.bytes)
}

// enqueueFrames puts frames into the send queue, each into its topic queue. marks say which frames may be dropped or replaced; see Push.
// c.mu is held, and the send queue is not empty.
func (c *Conn) enqueueFrames(frames []byte, marks []envelope.Mark) {
	s := getBuffer()
	q := &c.sendQueue.backlog
	defer putBuffer(s)

	for at := 0; at < len(frames) && !c.isClosing(); {
		m := envelope.Mark{End: len(frames)}
		hasTopic := false
		switch {
		case len(marks) > 0 && marks[0].Start == at:
			m = marks[0]
			marks = marks[1:]
			hasTopic = true
		case c.isInterleaved && at+wire.LengthSize <= len(frames):
			m.End = min(at+wire.LengthSize+frameLen(frames[at:]), len(frames))
			push, isPush := wire.ParsePush(frames[at+wire.LengthSize : m.End])
			m.Topic = string(push.Topic)
			hasTopic = isPush
		case len(marks) > 0:
			m.End = marks[0].Start
		}

		b := frames[at:m.End]
		tq := &q.common
		at = m.End
		if hasTopic && c.isInterleaved {
			tq = q.getOrCreateQueue(m.Topic)
		}
		if c.dialect != dialectBinary {
			s.bytes = c.appendInDialect(s.bytes[:0], b)
			b = s.bytes
		}
		if len(b) > 0 {
			c.enqueueReplaceOrDrop(tq, b, &m)
		}
	}
}

// enqueueReplaceOrDrop puts bytes in the client's dialect into a topic queue. c.mu is held.
func (c *Conn) enqueueReplaceOrDrop(tq *topicQueue, b []byte, mark *envelope.Mark) {
	var entry *queueEntry
	o := c.sendQueue
	n := len(b) + markCost
	switch mark.Class {
	case part.ClassLatest:
		entry = o.backlog.latest[latestID{mark.Topic, mark.Key}]
		if entry != nil {
			o.backlog.removeEntry(entry)
			c.srv.metrics.dropped[dropConflated].Inc()
		}
		if !c.makeRoomOrClose(tq, n) {
			return
		}
	case part.ClassDroppable:
		c.evictDroppableToFit(n)
		if c.queuedBytes()+n > c.srv.opt.maxDroppableBytes() {
			c.srv.metrics.dropped[dropDroppable].Inc()
			return
		}
	default:
		if c.makeRoomOrClose(tq, len(b)) {
			o.backlog.appendReliable(tq, b)
		}
		return
	}
	o.backlog.appendDroppableOrReplaceable(tq, entry, b, mark)
}

// evictDroppableToFit drops all droppable pushes if newBytes more would exceed maxDroppableBytes. c.mu is held.
func (c *Conn) evictDroppableToFit(newBytes int) {
	if o := c.sendQueue; o.backlog.droppable > 0 && c.queuedBytes()+newBytes > c.srv.opt.maxDroppableBytes() {
		c.srv.metrics.dropped[dropDroppable].Add(float64(o.backlog.removeDroppable()))
	}
}

// makeRoomOrClose reports whether newBytes more may wait in a topic queue. If not, it closes the connection: the client reads too slowly.
// c.mu is held.
func (c *Conn) makeRoomOrClose(tq *topicQueue, newBytes int) (fits bool) {
	c.evictDroppableToFit(newBytes)
	q := &c.sendQueue.backlog
	all := c.queuedBytes() + newBytes
	limit := c.srv.opt.SendQueueBytes
	if inOtherTopics := q.size - tq.size; all-inOtherTopics <= limit && all <= backlogFactor*limit {
		return true
	}

	e := newGoawayClose(protocol.CodeSlowConsumer, "the client reads too slowly")
	if c.isInterleaved { // the other topics stall until the client resumes, so drop the long queues and let it reconnect at once
		q.discardQueuesOverOneChunk()
		e.retryMS = 0
	}

	c.requestCloseLocked(e)
	return false
}

// writeRaw writes bytes as they are, already encrypted if the connection has TLS. c.mu is held.
func (c *Conn) writeRaw(wireBytes []byte) {
	c.srv.metrics.bytesOut.Add(float64(len(wireBytes)))
	c.recordWriteForPulse()
	if c.blocked.Load() {
		c.sendQueue.writing = append(c.sendQueue.writing, wireBytes...)
		return
	}

	n, err := c.transport.write(wireBytes)
	if err != nil {
		c.requestCloseLocked(closeInfo{reason: ReasonReset})
		return
	}
	if n < len(wireBytes) {
		c.queueUnsentUntilWritable(wireBytes[n:])
	}
}

// sendQueue buffers output for the client. A connection has one only while output is pending, so most have none.
type sendQueue struct {
	beforeWelcome    []byte      // binary frames that wait for WELCOME
	writing          []byte      // bytes that are being written, encrypted if there is TLS; the kernel has taken the first of them
	sent             int         // how many of them the kernel has taken
	backlog          sendBacklog // what is written after them
	final            []byte      // GOAWAY and the Close frame, which are written after all topic queues
	needsCloseNotify bool        // end the TLS stream after everything else
	progress         writeProgress
	chargedBytes     int // what the queue counts for in Server.queueMemory

	drained chan struct{} // if set, it is closed when nothing waits any more
}

// queuedBytes returns how many bytes wait for the kernel. c.mu is held.
func (c *Conn) queuedBytes() int {
	if c.sendQueue == nil {
		return 0
	}
	return len(c.sendQueue.writing) - c.sendQueue.sent + c.sendQueue.backlog.size + len(c.sendQueue.final)
}

// queueUnsentUntilWritable starts the send queue with unsent, and has it written when the kernel takes more. c.mu is held.
func (c *Conn) queueUnsentUntilWritable(unsent []byte) {
	if c.sendQueue == nil {
		c.sendQueue = &sendQueue{}
	}
	c.sendQueue.writing = append([]byte(nil), unsent...)
	c.sendQueue.sent = 0
	c.blocked.Store(true)
	c.srv.metrics.blocked.Inc()
	c.startWriteDeadline()
	c.transport.flushWhenWritable()
}

// clearBlockedSendQueue stops waiting for the kernel and drops what is left. c.mu is held.
func (c *Conn) clearBlockedSendQueue() {
	if !c.blocked.Load() {
		return
	}

	c.setChargedBytes(0)
	c.blocked.Store(false)
	c.srv.metrics.blocked.Dec()
	if c.sendQueue.drained != nil {
		close(c.sendQueue.drained)
	}

	if held := c.sendQueue.beforeWelcome; held == nil {
		c.sendQueue = nil
	} else {
		c.sendQueue = &sendQueue{beforeWelcome: held}
	}
}

// flushSendQueue writes as much as the kernel takes. It returns true when the send queue is empty or the connection is given up.
func (c *Conn) flushSendQueue() (isDone bool) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if !c.blocked.Load() || phase(c.phase.Load()) == phaseClosed {
		return true
	}

	for o := c.sendQueue; ; {
		n, err := c.transport.write(o.writing[o.sent:])
		if err != nil {
			c.abortLocked(ReasonReset)
		}

		o.sent += n
		o.progress.writtenBytes += n
		switch {
		case c.isClosing() && c.closeInfo.isAborted:
		case o.sent < len(o.writing):
			c.setChargedBytes(c.queuedBytes())
			return false
		case c.refillWriteBuffer():
			continue
		}

		c.clearBlockedSendQueue()
		if c.isClosing() {
			c.transport.wakeReader() // the reader waits for the send queue to become empty
		}
		return true
	}
}

// refillWriteBuffer takes the next chunk of the backlog to be written. False: the backlog is empty. c.mu is held.
func (c *Conn) refillWriteBuffer() (hasMore bool) {
	o := c.sendQueue
	if cap(o.writing) > 2*chunkSize { // the buffer grew for a long replay of missed pushes: do not keep so much memory
		o.writing = nil
	}

	b := o.backlog.popChunk(o.writing[:0])
	if len(b) == 0 {
		b = o.final
		o.final = nil
	}

	switch {
	case c.tls == nil:
	case len(b) > 0:
		var err error
		if b, err = c.tls.appendEncrypted(nil, b); err != nil {
			c.abortLocked(ReasonTLS)
			return false
		}
	case o.needsCloseNotify:
		b = c.tls.buildCloseNotify()
		o.needsCloseNotify = false
	}

	o.writing = b
	o.sent = 0
	c.srv.metrics.bytesOut.Add(float64(len(b)))
	return len(b) > 0
}
