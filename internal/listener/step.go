package listener

import (
	"io"

	"gamed/protocol"
)

// step does all work that a connection has at this moment, and never blocks. The owner calls it when there is something to read and when
// it was poked.
//
// If a read does not fill buf, step assumes that there is nothing more to read now; the kernel reports new input, and the end, again.
// With all set, it reads until the kernel has no more.
func (c *Conn) step(buf []byte, all bool) turn {
	for c.stage == stageOpen {
		if c.ending() {
			return c.conclude(nil, buf)
		}
		if held, ok := c.attached.(*heldLogin); ok && held.isDecided.Load() {
			c.release(held)
			continue
		}
		if c.endBy.Load() > 0 && c.rests() {
			return turnWait
		}

		isBusy, ahead := c.shaking() // ahead: the handshake has just ended, so first handle the input that has been read already
		if isBusy {
			return turnWait
		}

		n := 0
		err := error(nil)
		room := buf
		if c.strain >= strainMax {
			room = buf[:min(len(buf), strainedRead)]
		}

		c.strain = 0
		if !ahead {
			n, err = c.transport.read(room)
		}
		if err == nil {
			err = c.feed(room[:n])
		}

		switch {
		case err == nil && c.strain >= strainMax && c.srv.rate.interval > 0:
			c.patience(int64(tick))
			return turnWait
		case err == nil && n == len(room):
			return turnAgain
		case err == nil && !all && !ahead, err == errAgain:
			return turnWait
		case err == nil:
		case (err == io.EOF || c.leaving) && c.awaitAnswers():
		default:
			return c.conclude(err, buf)
		}
	}

	switch {
	case c.stage != stageAnswering:
		return c.depart(buf)
	case c.answered():
		return c.conclude(io.EOF, buf)
	}
	return turnWait
}

// Useless frames (dropped, refused, or free of charge) cost time although the client stays within its rate, or is not over it long enough
// to be closed. If one read has strainMax of them, the owner does not read from this client for one tick of the clock. After that, one
// read takes at most strainedRead bytes.
const (
	strainMax    = 128
	strainedRead = 16 << 10
)

func (c *Conn) strained(n int) { c.strain = uint16(min(int(c.strain)+n, strainMax)) }

// rests reports whether the owner must not read from the client yet. The clock pokes the owner when the rest is over.
func (c *Conn) rests() bool {
	if !c.impatient() {
		return true
	}
	c.endBy.Store(0)
	return false
}

func (c *Conn) ending() bool { return phase(c.phase.Load()) >= phaseEnding }

// feed handles the bytes of a read, through TLS if the client uses it. After an error, nothing more is read.
func (c *Conn) feed(b []byte) error {
	if c.tls != nil {
		return c.open(b)
	}
	if !c.input(b) {
		return errStopped
	}

	if c.tls != nil { // the client starts TLS with these bytes
		b = c.begun
		c.begun = nil
		return c.open(b)
	}
	return nil
}

// patience makes the clock poke the owner after d nanoseconds.
func (c *Conn) patience(d int64) {
	by := c.srv.clock.now() + d
	c.endBy.Store(by)
	c.srv.clock.put(c, by)
}

func (c *Conn) impatient() bool { return c.srv.clock.now() >= c.endBy.Load() }

// awaitAnswers is called when the client has sent its last frame. It reports whether the client still waits for answers, for at most
// WriteTimeout:
//   - A script in word mode closes its sending side and reads the answers to its commands.
//   - The same holds for a script that sends an HTTP request.
//   - After BYE, the handler first answers the earlier calls and then closes.
func (c *Conn) awaitAnswers() bool {
	if c.isHeld() {
		return false
	}
	if c.leaving && !c.asking() && !c.ending() {
		c.saidBye = true
		c.srv.handler.Bye(c)
	}

	c.mu.Lock()
	defer c.mu.Unlock()

	switch {
	case c.ending():
		return false
	case c.saidBye, phase(c.phase.Load()) == phaseHTTP:
	case c.words != nil && len(c.words.asked) > 0:
		c.words.quiet = c.transport.poke
	default:
		return false
	}

	c.stage = stageAnswering
	c.patience(int64(c.srv.opt.WriteTimeout))
	return true
}

func (c *Conn) answered() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	wordsAreAnswered := !c.saidBye && c.words != nil && len(c.words.asked) == 0
	return c.ending() || c.impatient() || wordsAreAnswered
}

// conclude starts to end the connection: it tells the handler and sends GOAWAY. err says why reading stopped, if the end was not
// requested.
func (c *Conn) conclude(err error, buf []byte) turn {
	switch early := c.attached.(type) {
	case *heldLogin: // the handler has not heard of this connection
		c.handed = false
		c.leaving = false
	case *exchange:
		early.stop()
	}

	if c.leaving {
		if !c.saidBye {
			c.srv.handler.Bye(c)
		}
		c.finishWith(ending{reason: ReasonBye})
	}

	c.mu.Lock()
	if !c.ending() {
		e := ending{reason: ReasonReset}
		if err == io.EOF {
			e.reason = ReasonPeer
		}
		if c.tls != nil && !c.tls.up {
			e.reason = ReasonTLS
		}
		c.noteEnd(e)
	}

	if c.leaving && c.end.reason == ReasonClosed {
		c.end.reason = ReasonBye
	}

	e := *c.end
	c.mu.Unlock()

	c.srv.leaveEarly(c)
	if c.handed {
		if c.srv.rate.interval > 0 {
			c.srv.tabs.close(c, c.srv.clock.now())
		}
		c.tellRefused()
		c.srv.handler.Closed(c, e.reason)
	}

	c.begun = nil
	if c.tls != nil && !c.tls.up {
		c.tls.quit()
	}

	var last []byte
	if e.code != "" && c.talk != dialectNone {
		last = protocol.AppendGoaway(nil, c.goaway(e))
	}

	c.mu.Lock()
	if len(last) > 0 && !c.end.abandon {
		c.farewell(last)
	}

	if c.web != nil && !c.end.abandon {
		if b := appendClose(nil, c.end); len(b) > 0 {
			c.write(b, true)
		}
	}

	switch {
	case c.tls == nil || !c.tls.up || c.end.abandon:
	case c.blocked.Load():
		c.out.bye = true
	default:
		if b := c.tls.bye(); len(b) > 0 {
			c.writeRaw(b)
		}
	}
	c.mu.Unlock()

	c.stage = stageFlushing
	limit := c.srv.opt.WriteTimeout
	if e.reason == ReasonSlowConsumer {
		limit = min(limit, lingerTime)
	}

	c.patience(int64(limit))
	return c.depart(buf)
}

// depart continues to end the connection until the socket is closed. If a socket is closed with unread input, the kernel resets the
// connection, and the client loses what it has not read yet. So the server closes only its sending side first. Then it reads and ignores
// the client's input until the client closes too, for a moment.
func (c *Conn) depart(buf []byte) turn {
	for c.stage == stageFlushing {
		c.mu.Lock()
		blocked := c.blocked.Load()
		e := *c.end
		c.mu.Unlock()

		switch {
		case e.abandon:
			return c.shut()
		case blocked && !c.impatient():
			return turnWait
		case blocked, !e.reason.lingers():
			return c.shut()
		}

		c.transport.halfClose()
		c.stage = stageLingering
		c.end.left = lingerBytes
		c.patience(int64(lingerTime))
	}

	for c.end.left > 0 && !c.impatient() && !c.abandoned() {
		n, err := c.transport.read(buf)
		if err == errAgain {
			return turnWait
		}
		if err != nil {
			break
		}
		c.end.left -= int32(n)
	}
	return c.shut()
}

func (c *Conn) abandoned() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.end.abandon
}

// shut closes the socket. Nothing writes to it afterwards.
func (c *Conn) shut() turn {
	c.mu.Lock()
	c.phase.Store(uint32(phaseClosed))
	e := *c.end
	c.unblock()
	c.out = nil
	c.words = nil
	c.mu.Unlock()

	c.stage = stageClosed
	c.srv.clock.drop(c)
	c.transport.close()
	c.srv.metrics.closed[e.reason].Inc()
	c.srv.log.Debug("connection closed", "conn", c.id, "player", c.player, "reason", e.reason, "text", e.text)
	return turnOver
}
