package listener

import (
	"math/rand/v2"
	"slices"

	"github.com/gobwas/ws"

	"gamed/protocol"
)

const (
	retryNever = -1
	retrySoon  = 1000 // in milliseconds; a random part of up to the same length is added, so that clients do not all come back at once
)

// ending says why and how a connection ends.
type ending struct {
	reason  Reason
	abandon bool          // close at once, without waiting for the client
	code    protocol.Code // "": no GOAWAY
	text    string
	retryMS int64
	status  ws.StatusCode // status of a WebSocket's Close frame, if the one that belongs to code does not fit, see closeStatus
	left    int32         // input that is still read and ignored before the socket closes, in bytes; used by the owner alone
}

func (c *Conn) finishWith(e ending) {
	c.mu.Lock()
	c.endLocked(e)
	c.mu.Unlock()
}

// endLocked makes the owner end the connection. If the connection is ending already, the first reason stays. c.mu is held.
func (c *Conn) endLocked(e ending) {
	if !c.ending() {
		c.noteEnd(e)
		c.transport.poke()
	}
}

// noteEnd stores why the connection ends, for all goroutines to see. c.mu is held.
func (c *Conn) noteEnd(e ending) {
	c.phase.Store(uint32(phaseEnding))
	c.end = &e
	if c.out != nil {
		c.out.held = nil
	}
	if c.words != nil {
		c.words.quiet = nil
	}
}

// abandon closes the connection at once, even if it is just saying goodbye.
func (c *Conn) abandon(r Reason) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.abandonLocked(r)
}

func (c *Conn) abandonLocked(r Reason) {
	c.endLocked(ending{reason: r})
	if phase(c.phase.Load()) == phaseEnding {
		c.end.abandon = true
		c.transport.poke()
	}
}

// nudge wakes the owner for the clock.
func (c *Conn) nudge() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if phase(c.phase.Load()) != phaseClosed {
		c.transport.poke()
	}
}

// goaway returns the GOAWAY frame for an ending.
func (c *Conn) goaway(e ending) protocol.Goaway {
	return protocol.Goaway{Code: e.code, Reason: e.text, RetryMS: e.retryMS, Addrs: c.others()}
}

// maxAddrs is how many other nodes a client is told.
const maxAddrs = 8

// others returns the addresses of other nodes in the form in which this client connects. In a large cluster each client gets another
// sample, in the same order, so that the players of a node that dies spread over all others.
func (c *Conn) others() []string {
	all := c.srv.opt.Addrs()
	n := min(len(all), maxAddrs)
	shift := rand.IntN(max(len(all), 1))
	addrs := make([]string, 0, n)
	for i := range n {
		addr := c.address(all[(i*len(all)+shift)/n])
		if addr != "" && !slices.Contains(addrs, addr) { // nodes behind one proxy advertise the same URL
			addrs = append(addrs, addr)
		}
	}
	return addrs
}

// farewell writes the last frame in the client's dialect, even if the outbox is full. c.mu is held.
func (c *Conn) farewell(frame []byte) {
	if c.talk != dialectBinary {
		frame = c.translate(nil, frame)
	}
	if len(frame) > 0 {
		c.write(frame, true)
	}
}

// refuse ends the connection because the client broke a rule that this package checks.
func (c *Conn) refuse(code protocol.Code, text string) { c.finishWith(refusing(code, text)) }

// refusing returns the ending with a GOAWAY. A client that may come back is told when.
func refusing(code protocol.Code, text string) ending {
	e := ending{reason: reasonOf(code), code: code, text: text, retryMS: retryNever}
	if code.Class() == protocol.ClassRetry {
		e.retryMS = retrySoon + rand.Int64N(retrySoon)
	}
	return e
}
