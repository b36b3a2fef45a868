package client

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"time"

	"gamed/internal/wire"
	"gamed/internal/wire/delta"
	"gamed/protocol"
)

const (
	maxUnwrittenBytes  = 1 << 20  // bytes that may wait to be written; with more, casts fail with ErrOverflow
	maxIdleBufferBytes = 32 << 10 // larger buffers are freed when they are empty
	minReadBufferBytes = 2 << 10
)

// link is one connection. Only the client's run goroutine reads. The client's mutex guards the field out and all fields after it.
type link struct {
	conn        net.Conn
	addr        string
	connectedAt time.Time
	heartbeat   time.Duration

	in    bytes.Buffer  // has been read but not handled yet
	pulse time.Duration // the heartbeat interval announced by the last PULSE; 0: none

	out       []byte // bytes to be written
	isWriting bool
	wroteAt   time.Time // when the last write began
	writeErr  error     // why the writer has closed the connection

	openCalls, maxOpenCalls int  // pending calls, and the server's limit on them
	openBytes               int  // total payload size of the pending calls
	isSlow                  bool // a PING was sent because a reply was overdue, and no call was answered since

	heardAt       time.Time // when the last bytes came
	hasPinged     bool      // the silence since then has caused a PING
	isSilent      bool      // it is a silentLink, which has a deadline of its own
	readDeadline  time.Time
	pulseDeadline time.Time // upper bound for readDeadline, from the PULSE heartbeat interval; zero: none
}

// queueFrame adds a frame to the bytes to be written, and starts the writer if there is none. The caller holds the mutex.
func (c *Client) queueFrame(l *link, appendTo func([]byte) []byte) {
	l.out = appendTo(l.out)
	if !l.isWriting {
		l.isWriting = true
		c.writers.Go(func() { c.writeLoop(l) })
	}
}

// writeLoop writes until nothing is left. Frames that are added during a write are batched into the next one. If a write fails, it closes
// the connection, and the reader notices that.
func (c *Client) writeLoop(l *link) {
	var spare []byte
	for {
		c.mu.Lock()
		if len(l.out) == 0 {
			l.isWriting = false
			if l.out == nil && cap(spare) <= maxIdleBufferBytes {
				l.out = spare
			}
			c.mu.Unlock()
			return
		}

		batch := l.out
		l.out = spare[:0]
		now := time.Now()
		l.wroteAt = now
		c.mu.Unlock()

		_ = l.conn.SetWriteDeadline(now.Add(c.opts.WriteTimeout))
		if _, err := l.conn.Write(batch); err != nil {
			c.mu.Lock()
			l.writeErr = err
			c.mu.Unlock()
			l.conn.Close()
			return // isWriting stays true, so that no writer starts again for a dead connection
		}

		spare = batch[:0]
		if cap(spare) > maxIdleBufferBytes {
			spare = nil
		}
	}
}

// readFrame returns the body of the next frame. It aliases the buffer and is valid until the next call. After a timeout the buffer is
// intact, so readFrame may be called again.
func (l *link) readFrame() ([]byte, error) {
	for {
		need := 4
		if have := l.in.Bytes(); len(have) >= 4 {
			n := binary.BigEndian.Uint32(have)
			if n == 0 || n > protocol.MaxFrameOut {
				return nil, fmt.Errorf("read frame: length %d", n)
			}
			need = 4 + int(n)
			if len(have) >= need {
				return l.in.Next(need)[4:], nil
			}
		}
		if err := l.fillReadBuffer(need); err != nil {
			return nil, err
		}
	}
}

// fillReadBuffer reads once from the socket. It makes room for a frame of frameBytes first.
func (l *link) fillReadBuffer(frameBytes int) error {
	if l.in.Len() == 0 && l.in.Cap() > maxIdleBufferBytes {
		l.in = bytes.Buffer{}
	}

	l.in.Grow(max(frameBytes, minReadBufferBytes) - l.in.Len())
	room := l.in.AvailableBuffer()
	n, err := l.conn.Read(room[:cap(room)])
	if n == 0 {
		return fmt.Errorf("read frame: %w", cmp.Or(err, io.ErrNoProgress))
	}

	l.in.Write(room[:n])
	return nil
}

// readLoop handles the server's frames until the connection ends. The error says why it ended.
func (c *Client) readLoop(l *link) error {
	stop := closeOnCancel(c.networkCtx, l.conn)
	defer stop()

	for isAfterTimeout := false; ; {
		c.mu.Lock()
		l.hasPinged = isAfterTimeout
		if !c.isClosing { // when closing, Close has set its own deadline for the last frames
			l.restartSilence(time.Now())
		}
		c.mu.Unlock()
		body, err := l.readFrame()
		if errors.Is(err, os.ErrDeadlineExceeded) && c.allowLastRead(l) {
			body, err = l.readFrame()
		}
		isAfterTimeout = errors.Is(err, os.ErrDeadlineExceeded)
		if err == nil {
			err = c.handleFrame(l, body)
		} else if isAfterTimeout {
			err = c.handleReadTimeout(l)
		}
		if err != nil {
			return err
		}
	}
}

// allowLastRead is link.allowLastRead for a connection that is logged in.
func (c *Client) allowLastRead(l *link) (isAllowed bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.isClosing {
		l.allowLastRead(l.readDeadline)
	}
	return !c.isClosing
}

// handleReadTimeout sends a PING when the server is silent, unless the connection must be closed.
func (c *Client) handleReadTimeout(l *link) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if l.hasPinged || c.isClosing {
		return errSilent
	}
	l.isSlow = l.openCalls > 0
	c.sendPing(l)
	return nil
}

// handleFrame ignores unknown kinds, so that later versions of the server can add some.
func (c *Client) handleFrame(l *link, body []byte) error {
	if err := wire.CheckFrame(body); err != nil {
		return fmt.Errorf("frame from server: %w", err)
	}

	kind, _ := wire.FrameKind(body)
	ok := true
	switch kind {
	case wire.KindReply:
		var f wire.Reply
		if f, ok = wire.ParseReply(body); ok {
			c.handleReply(l, f.Ref, f.Status, f.Payload)
		}
	case wire.KindPush:
		var f wire.Push
		if f, ok = wire.ParsePush(body); ok {
			c.handlePush(&f)
		}
	case wire.KindPing:
		var t []byte
		if t, ok = wire.ParsePing(body); ok {
			c.mu.Lock()
			c.queueFrame(l, func(dst []byte) []byte { return wire.AppendPong(dst, t) })
			c.mu.Unlock()
		}
	case wire.KindPong:
		var t []byte
		if t, ok = wire.ParsePong(body); ok {
			now, _ := wire.PongTime(body)
			c.mu.Lock()
			c.clock.updateFromPong(t, now)
			if c.clock.needsRemeasure && !l.isSlow { // if the node is known to be slow, a second PING would not measure better
				c.sendPing(l)
			}
			c.mu.Unlock()
		}
	case wire.KindPulse:
		var withinMS int64
		if withinMS, ok = wire.ParsePulse(body); ok {
			l.pulse = time.Duration(min(max(withinMS, 0), 1<<32)) * time.Millisecond
		}
	case wire.KindGoaway:
		var f wire.Goaway
		if f, ok = wire.ParseGoaway(body); ok {
			return c.handleGoaway(l, f)
		}
	default: // a frame that a later version of the server has added
	}

	if !ok {
		return fmt.Errorf("frame from server: malformed, kind %d: its fields do not match that frame kind", kind)
	}
	return nil
}

// isCutOff reports whether a push "degraded" comes from a node that is cut off.
func isCutOff(degraded Payload) bool {
	fields := degraded.Fields()
	return fields.Bool("cut_off")
}

func (c *Client) handlePush(f *wire.Push) {
	c.mu.Lock()
	topic, fresh, missing := c.seen.recordPushOffset(f.Topic, f.Offset)
	if c.findEndedRoom(topic) != nil {
		delete(c.seen, topic)
	}
	if topic == "" && string(f.Event) == wire.EventDegraded && isCutOff(f.Payload) {
		c.isCutOff = true
	}
	isReset := topic == "" && string(f.Event) == wire.EventOffsetReset // the offsets before it were skipped, and no push has them
	isDuplicate := !fresh && string(f.Event) != "state"                // a push "state" may repeat the offset of the last push
	if !fresh && !isDuplicate {
		c.seen.rewind(topic, f.Offset)
	}
	if isDuplicate && !c.seen.takeOvertaken(topic, f.Offset) {
		c.stats.Duplicates++
	} else if missing > 0 && !isReset {
		c.handleGap(Gap{Topic: topic, From: missing, To: f.Offset - 1})
	}
	c.mu.Unlock()

	if isDuplicate {
		return
	}
	if c.opts.OnPush != nil {
		payload := append([]byte(nil), f.Payload...)
		c.callbacks.enqueuePushOrWait(c.ctx,
			bindCallback(c.opts.OnPush, Push{Topic: topic, Offset: f.Offset, Event: string(f.Event), Payload: payload}))
	}
	if topic == "" && string(f.Event) == protocol.EventEnded {
		c.handleEndedPush(f.Payload)
	}
	if string(f.Event) == delta.Event {
		c.handleSyncPush(topic, f.Payload)
	}
}
