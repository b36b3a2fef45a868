package listener

import (
	"io"

	"gamed/internal/wire"
)

// serveOnce does all work that a connection has at this moment, and never blocks. The reader calls it when there is something to read and
// when it was woken.
//
// If a read does not fill buf, serveOnce assumes that there is nothing more to read now; the kernel will report further input, or the end
// of the stream, with a new event. With readUntilEmpty set, it reads until the kernel has no more.
func (c *Conn) serveOnce(buf []byte, readUntilEmpty bool) serveResult {
	if c.web != nil {
		c.web.inflation.bytesInTurn = 0
	}

	for c.stage == stageOpen {
		if c.isClosing() {
			return c.beginClose(nil, buf)
		}
		if login, ok := c.attachment.(*pendingLogin); ok && login.isDecided.Load() {
			c.resumeLogin(login)
			continue
		}
		if c.hasAnsweredHTTPRequest() {
			c.awaitNextHTTPRequest()
			continue
		}
		if c.readerWakeupAt.Load() > 0 && c.isReadingPaused() {
			return serveWait
		}
		if c.isQueued() {
			c.closeIfHandshakeAbandoned()
			return serveWait
		}

		// if the handshake has just ended, first handle the input that has been read already
		isBusy, hasBufferedInput := c.tlsHandshakeState()
		if isBusy {
			return serveWait
		}

		n := 0
		err := error(nil)
		readBuf := buf[:min(len(buf), c.maxReadSize())]
		wasPostponed := c.hasPostponedInput()
		c.wastedFrames = 0
		if !hasBufferedInput && !wasPostponed {
			n, err = c.transport.read(readBuf)
		}

		switch {
		case wasPostponed:
			err = c.handlePostponedInput()
		case err == nil:
			err = c.handleRawInput(readBuf[:n])
		}

		isPostponed := c.hasPostponedInput()
		if c.web != nil && !wasPostponed && !isPostponed {
			c.web.inflation.behindSince = 0
		}

		switch {
		case err == nil && c.wastedFrames >= maxWastedFrames && c.srv.rate.IsLimited():
			c.scheduleReaderWakeup(int64(tick))
			return serveWait
		case isPostponed && (err == nil || err == io.EOF): // postponed input first, even at a TLS EOF: the socket's EOF follows
			return serveAgain
		case err == nil && (n == len(readBuf) || wasPostponed):
			return serveAgain
		case err == nil && !readUntilEmpty && !hasBufferedInput, err == errAgain:
			return serveWait
		case err == nil:
		case (err == io.EOF || c.gotBye) && c.awaitRepliesBeforeClose():
		default:
			return c.beginClose(err, buf)
		}
	}

	switch {
	case c.stage != stageAwaitingReplies:
		return c.flushAndLinger(buf)
	case c.canCloseAfterLastReplies():
		return c.beginClose(io.EOF, buf)
	}
	return serveWait
}

// Wasted frames are those that are dropped, rejected, or not counted by the rate limit. They cost CPU time even if the client stays within
// its rate limit, or is not over it long enough to be disconnected. If one read has maxWastedFrames of them, the reader does not read from
// this client for one tick of the timer wheel. After that, one read takes at most throttledReadSize bytes.
const (
	maxWastedFrames   = 128
	throttledReadSize = 16 << 10
)

// maxReadSize returns how many bytes the next read may take.
func (c *Conn) maxReadSize() int {
	switch {
	case c.allowsCompression():
		return inflatedBytesPerTurn
	case c.wastedFrames >= maxWastedFrames, c.arrival.Load() != nil: // small reads also bound the memory used before HELLO
		return throttledReadSize
	}
	return readBufferSize
}

func (c *Conn) countFramesTowardReadThrottle(n int) {
	c.wastedFrames = uint16(min(int(c.wastedFrames)+n, maxWastedFrames))
}

// isReadingPaused reports whether the reader must not read from the client yet. The timer wheel wakes the reader when the pause is over.
func (c *Conn) isReadingPaused() bool {
	if !c.isReaderWakeupDue() {
		return true
	}
	c.readerWakeupAt.Store(0)
	return false
}

func (c *Conn) isClosing() bool { return phase(c.phase.Load()) >= phaseClosing }

// handleRawInput handles the bytes of a read, through TLS if the client uses it. After an error, nothing more is read.
func (c *Conn) handleRawInput(b []byte) error {
	if c.tls != nil {
		return c.decryptAndHandle(b)
	}
	if !c.dispatchInputByDialect(b) {
		return errStopped
	}

	if c.tls != nil { // the client starts TLS with these bytes
		b = c.partial
		c.partial = nil
		return c.decryptAndHandle(b)
	}
	return nil
}

// scheduleReaderWakeup makes the timer wheel wake the connection's reader after afterNanos.
func (c *Conn) scheduleReaderWakeup(afterNanos int64) {
	by := c.srv.clock.now() + afterNanos
	c.readerWakeupAt.Store(by)
	c.srv.clock.scheduleCheck(c, by)
}

func (c *Conn) isReaderWakeupDue() bool { return c.srv.clock.now() >= c.readerWakeupAt.Load() }

// awaitRepliesBeforeClose is called when the client has sent its last frame. It reports whether the client still waits for replies, for at
// most WriteTimeout:
//   - A script that sends text commands closes its sending side and reads the replies.
//   - The same holds for a script that sends an HTTP request.
//   - After BYE, the handler first replies to the earlier calls and then closes.
func (c *Conn) awaitRepliesBeforeClose() (isAwaiting bool) {
	if c.isAwaitingTokenCheck() {
		return false
	}
	if c.gotBye && !c.hasUnansweredTextCommands() && !c.isClosing() {
		c.isByeReported = true
		c.srv.handler.Bye(c)
	}

	c.mu.Lock()
	defer c.mu.Unlock()

	switch {
	case c.isClosing():
		return false
	case c.isByeReported, phase(c.phase.Load()) == phaseHTTP:
	case c.words != nil && c.words.IsWaiting():
		c.words.OnAllAnswered(c.transport.wakeReader)
	default:
		return false
	}

	c.stage = stageAwaitingReplies
	c.scheduleReaderWakeup(int64(c.srv.opt.WriteTimeout))
	return true
}

func (c *Conn) canCloseAfterLastReplies() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	wordsAreAnswered := !c.isByeReported && c.words != nil && !c.words.IsWaiting()
	return c.isClosing() || c.isReaderWakeupDue() || wordsAreAnswered || c.hasAnsweredHTTPRequest()
}

// beginClose starts closing the connection: it notifies the handler and sends GOAWAY. readErr says why reading stopped, if the close was
// not requested.
func (c *Conn) beginClose(readErr error, buf []byte) serveResult {
	switch attachment := c.attachment.(type) {
	case *pendingLogin: // the handler has not heard of this connection
		c.hasHello = false
		c.gotBye = false
	case *httpExchange:
		attachment.releaseResources()
	}

	if c.gotBye {
		if !c.isByeReported {
			c.srv.handler.Bye(c)
		}
		c.requestClose(closeInfo{reason: ReasonBye})
	}

	c.mu.Lock()
	if !c.isClosing() {
		e := closeInfo{reason: ReasonReset}
		if readErr == io.EOF {
			e.reason = ReasonPeer
		}
		if c.tls != nil && !c.tls.isEstablished {
			e.reason = ReasonTLS
		}
		c.markClosing(e)
	}

	if c.gotBye && c.closeInfo.reason == ReasonClosed {
		c.closeInfo.reason = ReasonBye
	}

	e := *c.closeInfo
	c.mu.Unlock()

	c.srv.arrivals.remove(c)
	if c.hasHello {
		c.srv.loggedIn.Add(-1)
		if c.srv.rate.IsLimited() {
			c.srv.playerRateUsage.saveUsageOnClose(c, c.srv.clock.now())
		}
		c.notifyHandlerOfRateLimitedCalls()
		c.srv.handler.Closed(c, e.reason)
	}

	c.partial = nil
	if c.tls != nil && !c.tls.isEstablished {
		c.tls.cancelHandshake()
	}

	var last []byte
	if e.code != "" && c.dialect != dialectNone {
		last = wire.AppendGoaway(nil, c.buildGoaway(e))
	}

	c.mu.Lock()
	if len(last) > 0 && !c.closeInfo.isAborted {
		c.writeFinalFrame(last)
	}

	if c.web != nil && !c.closeInfo.isAborted {
		if b := appendCloseFrame(nil, c.closeInfo); len(b) > 0 {
			c.writeOrEnqueue(b, true)
		}
	}

	switch {
	case c.tls == nil || !c.tls.isEstablished || c.closeInfo.isAborted:
	case c.blocked.Load():
		c.sendQueue.needsCloseNotify = true
	default:
		if b := c.tls.buildCloseNotify(); len(b) > 0 {
			c.writeRaw(b)
		}
	}
	c.mu.Unlock()

	c.stage = stageFlushing
	limit := c.srv.opt.WriteTimeout
	if e.reason == ReasonSlowConsumer {
		limit = min(limit, lingerTime)
	}

	c.scheduleReaderWakeup(int64(limit))
	return c.flushAndLinger(buf)
}

// flushAndLinger continues closing the connection until the socket is closed. If a socket is closed with unread input, the kernel resets
// the connection, and the client loses what it has not read yet. So the server closes only its sending side first. Then it reads and
// discards the client's input until the client closes too, for a moment.
func (c *Conn) flushAndLinger(buf []byte) serveResult {
	for c.stage == stageFlushing {
		c.mu.Lock()
		blocked := c.blocked.Load()
		e := *c.closeInfo
		c.mu.Unlock()

		switch {
		case e.isAborted:
			return c.closeSocket()
		case blocked && !c.isReaderWakeupDue():
			return serveWait
		case blocked, !e.reason.shouldLinger():
			return c.closeSocket()
		}

		c.transport.closeWrite()
		c.stage = stageLingering
		c.closeInfo.lingerBytesLeft = lingerBytes
		c.scheduleReaderWakeup(int64(lingerTime))
	}

	for c.closeInfo.lingerBytesLeft > 0 && !c.isReaderWakeupDue() && !c.isAborted() {
		n, err := c.transport.read(buf)
		if err == errAgain {
			return serveWait
		}
		if err != nil {
			break
		}
		c.closeInfo.lingerBytesLeft -= int32(n)
	}
	return c.closeSocket()
}

func (c *Conn) isAborted() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.closeInfo.isAborted
}

// closeSocket closes the socket. Nothing writes to it afterwards.
func (c *Conn) closeSocket() serveResult {
	c.mu.Lock()
	c.freeKernelBufferIfTight()
	c.phase.Store(uint32(phaseClosed))
	e := *c.closeInfo
	c.clearBlockedSendQueue()
	c.sendQueue = nil
	c.words = nil
	c.mu.Unlock()

	c.stage = stageClosed
	c.srv.clock.cancelCheck(c)
	c.transport.close()
	c.srv.metrics.closed[e.reason].Inc()
	c.srv.log.Debug("connection closed", "conn", c.id, "player", c.player, "reason", e.reason, "text", e.text)
	return serveClosed
}
