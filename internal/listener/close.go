package listener

import (
	"math/rand/v2"
	"slices"

	"github.com/gobwas/ws"

	"gamed/internal/wire"
	"gamed/protocol"
)

const (
	retryNever = -1
	retrySoon  = 1000 // in milliseconds; jitter of up to the same length is added, so that clients do not all reconnect at once
)

// closeInfo says why and how a connection ends.
type closeInfo struct {
	reason          Reason
	isAborted       bool          // close at once, without waiting for the client
	code            protocol.Code // "": no GOAWAY
	text            string
	retryMS         int64
	status          ws.StatusCode // status of a WebSocket's Close frame; 0: webSocketStatus derives it from reason and code
	lingerBytesLeft int32         // input that is still read and ignored before the socket closes, in bytes; used by the reader alone
}

func (c *Conn) requestClose(e closeInfo) {
	c.mu.Lock()
	c.requestCloseLocked(e)
	c.mu.Unlock()
}

// requestCloseLocked makes the reader close the connection. If the connection is ending already, the first reason stays. c.mu is held.
func (c *Conn) requestCloseLocked(e closeInfo) {
	if !c.isClosing() {
		c.markClosing(e)
		c.transport.wakeReader()
	}
}

// markClosing stores why the connection ends, for all goroutines to see. c.mu is held.
func (c *Conn) markClosing(e closeInfo) {
	c.phase.Store(uint32(phaseClosing))
	c.closeInfo = &e
	if c.sendQueue != nil {
		c.sendQueue.beforeWelcome = nil
	}
	if c.words != nil {
		c.words.OnAllAnswered(nil)
	}
}

// abort closes the connection at once, even if it is still writing its GOAWAY.
func (c *Conn) abort(r Reason) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.abortLocked(r)
}

func (c *Conn) abortLocked(r Reason) {
	c.requestCloseLocked(closeInfo{reason: r})
	if phase(c.phase.Load()) == phaseClosing {
		c.closeInfo.isAborted = true
		c.transport.wakeReader()
	}
}

// wakeReader makes the reader call serveOnce soon, unless the socket is closed.
func (c *Conn) wakeReader() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if phase(c.phase.Load()) != phaseClosed {
		c.transport.wakeReader()
	}
}

// buildGoaway returns the GOAWAY frame for e.
func (c *Conn) buildGoaway(e closeInfo) wire.Goaway {
	return wire.Goaway{Code: e.code, Reason: e.text, RetryMS: e.retryMS, Addrs: c.sampleOtherNodeAddrs()}
}

// maxAddrs is the maximum number of node addresses sent to a client.
const maxAddrs = 8

// sampleOtherNodeAddrs returns the addresses of other nodes in the form in which this client connects. In a large cluster each client gets
// a different sample, in the same order, so that the players of a node that dies spread over all others.
func (c *Conn) sampleOtherNodeAddrs() []string {
	all := c.srv.opt.Addrs()
	n := min(len(all), maxAddrs)
	shift := rand.IntN(max(len(all), 1))
	addrs := make([]string, 0, n)
	for i := range n {
		addr := c.formatAddrForClient(all[(i*len(all)+shift)/n])
		if addr != "" && !slices.Contains(addrs, addr) { // nodes behind one proxy advertise the same URL
			addrs = append(addrs, addr)
		}
	}
	return addrs
}

// writeFinalFrame writes the last frame in the client's dialect, even if the send queue is full. c.mu is held.
func (c *Conn) writeFinalFrame(frame []byte) {
	if c.dialect != dialectBinary {
		frame = c.appendInDialect(nil, frame)
	}
	if len(frame) > 0 {
		c.writeOrEnqueue(frame, true)
	}
}

// closeWithGoaway closes the connection because the client broke a rule that this package checks.
func (c *Conn) closeWithGoaway(code protocol.Code, text string) {
	c.requestClose(newGoawayClose(code, text))
}

// newGoawayClose returns a closeInfo with a GOAWAY. It includes a retry delay if the client may reconnect.
func newGoawayClose(code protocol.Code, text string) closeInfo {
	e := closeInfo{reason: reasonOf(code), code: code, text: text, retryMS: retryNever}
	if code.Class() == protocol.ClassRetry {
		e.retryMS = retrySoon + rand.Int64N(retrySoon)
	}
	return e
}
