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

	"gamed/protocol"
	"gamed/protocol/delta"
)

const (
	maxOut   = 1 << 20  // bytes that may wait to be written; with more, casts fail with ErrOverflow
	keepBuf  = 32 << 10 // larger buffers are freed when they are empty
	firstBuf = 2 << 10
)

var errSilent = errors.New("server is silent, and does not answer a ping")

// answerSoon is how long the server may be silent while a call is open. Then the client sends a PING. This finds dead machines fast: a
// machine that lost its power closes no connection, but within seconds another node serves its players.
//
// From that PING until the next answer, slowSoon takes its place. The PINGs and reconnects of a crowd make a slow node slower.
const answerSoon, slowSoon = 1500 * time.Millisecond, 2500 * time.Millisecond

// patience is how long the server may be silent before the client sends a PING, or gives up. The caller holds the client's mutex.
func (l *link) patience() time.Duration {
	switch {
	case l.open == 0:
		return l.heartbeat
	case l.isSlow:
		return min(slowSoon, l.heartbeat)
	}
	return min(answerSoon, l.heartbeat)
}

// link is one connection. Only the client's run goroutine reads. The client's mutex guards the fields from out on.
type link struct {
	conn      net.Conn
	addr      string
	since     time.Time
	heartbeat time.Duration

	in bytes.Buffer // has been read but not handled yet

	out     []byte // bytes to be written
	writing bool

	open, outstanding int  // calls that wait for the server's answer, and how many it allows
	openBytes         int  // of their payloads
	isSlow            bool // an open call has caused a PING, and no call was answered since
}

// send adds a frame to the bytes to be written, and starts the writer if there is none. The caller holds the mutex.
func (c *Client) send(l *link, appendTo func([]byte) []byte) {
	l.out = appendTo(l.out)
	if !l.writing {
		l.writing = true
		c.tasks.Go(func() { c.write(l) })
	}
}

// write writes until nothing is left. Frames that are added during a write go out together in the next one. If a write fails, it closes
// the connection, and the reader notices that.
func (c *Client) write(l *link) {
	var spare []byte
	for {
		c.mu.Lock()
		if len(l.out) == 0 {
			l.writing = false
			if l.out == nil && cap(spare) <= keepBuf {
				l.out = spare
			}
			c.mu.Unlock()
			return
		}

		batch := l.out
		l.out = spare[:0]
		c.mu.Unlock()

		_ = l.conn.SetWriteDeadline(time.Now().Add(c.opts.WriteTimeout))
		if _, err := l.conn.Write(batch); err != nil {
			c.opts.Logger.Debug("write failed", "addr", l.addr, "err", err)
			l.conn.Close()
			return // writing stays true, so that no writer starts again for a dead connection
		}

		spare = batch[:0]
		if cap(spare) > keepBuf {
			spare = nil
		}
	}
}

// next returns the body of the next frame. It aliases the buffer and is valid until the next call of next. After a timeout the buffer is
// complete, so next may be called again.
func (l *link) next() ([]byte, error) {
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
		if err := l.fill(need); err != nil {
			return nil, err
		}
	}
}

// fill reads once from the socket. It makes room for a frame of need bytes first.
func (l *link) fill(need int) error {
	if l.in.Len() == 0 && l.in.Cap() > keepBuf {
		l.in = bytes.Buffer{}
	}

	l.in.Grow(max(need, firstBuf) - l.in.Len())
	room := l.in.AvailableBuffer()
	n, err := l.conn.Read(room[:cap(room)])
	if n == 0 {
		return fmt.Errorf("read frame: %w", cmp.Or(err, io.ErrNoProgress))
	}

	l.in.Write(room[:n])
	return nil
}

// serve handles the server's frames until the connection ends. The error says why it ended.
func (c *Client) serve(l *link) error {
	stop := closeOn(c.ctx, l.conn)
	defer stop()

	pinged := false
	for {
		c.mu.Lock()
		if !c.closing { // when closing, Close has set its own deadline for the last frames
			_ = l.conn.SetReadDeadline(time.Now().Add(l.patience()))
		}
		c.mu.Unlock()
		body, err := l.next()
		if err == nil {
			pinged, err = false, c.handle(l, body)
		} else if errors.Is(err, os.ErrDeadlineExceeded) {
			pinged, err = true, c.silent(l, pinged)
		}
		if err != nil {
			return err
		}
	}
}

// silent answers a silence of the server with a PING, unless the connection has to end.
func (c *Client) silent(l *link, hasPinged bool) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if hasPinged || c.closing {
		return errSilent
	}
	l.isSlow = l.open > 0
	c.ping(l)
	return nil
}

// handle handles one frame. It ignores unknown kinds, so that later versions of the server can add some.
func (c *Client) handle(l *link, body []byte) error {
	if err := protocol.CheckFrame(body); err != nil {
		return fmt.Errorf("frame from server: %w", err)
	}

	kind, _ := protocol.FrameKind(body)
	ok := true
	switch kind {
	case protocol.KindReply:
		var f protocol.Reply
		if f, ok = protocol.ParseReply(body); ok {
			c.replied(l, f.Ref, f.Status, f.Payload)
		}

	case protocol.KindPush:
		var f protocol.Push
		if f, ok = protocol.ParsePush(body); ok {
			c.pushed(&f)
		}

	case protocol.KindPing:
		var t []byte
		if t, ok = protocol.ParsePing(body); ok {
			c.mu.Lock()
			c.send(l, func(dst []byte) []byte { return protocol.AppendPong(dst, t) })
			c.mu.Unlock()
		}

	case protocol.KindPong:
		var t []byte
		if t, ok = protocol.ParsePong(body); ok {
			now, _ := protocol.PongTime(body)
			c.mu.Lock()
			c.clock.pong(t, now)
			if c.clock.isInDoubt && !l.isSlow { // a slow node explains a slow PONG
				c.ping(l)
			}
			c.mu.Unlock()
		}

	case protocol.KindGoaway:
		var f protocol.Goaway
		if f, ok = protocol.ParseGoaway(body); ok {
			return c.goaway(l, f)
		}
	default: // a frame that a later version of the server has added
	}

	if !ok {
		return fmt.Errorf("frame from server: malformed, kind %d", kind)
	}
	return nil
}

func (c *Client) pushed(f *protocol.Push) {
	c.mu.Lock()
	topic, fresh, missing := c.seen.accept(f.Topic, f.Offset)
	isDuplicate := !fresh && string(f.Event) != "state" // a state may have the offset of the last push
	if isDuplicate {
		c.stats.Duplicates++
	} else if missing > 0 {
		c.stats.Gaps++
		c.notes.tell(noteOf(c.opts.OnGap, Gap{Topic: topic, From: missing, To: f.Offset - 1}))
	}
	c.mu.Unlock()

	if isDuplicate {
		return
	}
	if c.opts.OnPush != nil {
		payload := append([]byte(nil), f.Payload...)
		c.notes.push(c.ctx, noteOf(c.opts.OnPush, Push{Topic: topic, Offset: f.Offset, Event: string(f.Event), Payload: payload}))
	}
	if string(f.Event) == delta.Event {
		c.synced(topic, f.Payload)
	}
}
