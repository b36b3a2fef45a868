package listener

// A slow client is not a dead one. While bytes wait in its send queue, a client has to take only minProgressBytes in each WriteTimeout.
// The size of the queue has a limit of its own.
const (
	minProgressBytes = 1 << 10
	// The kernel reports a writable socket only when a third of its buffer is free, which takes a minute on a slow link. So the timer wheel
	// also asks it for the acknowledged bytes, so many times in each WriteTimeout.
	progressChecks = 20
	// A slow reader, such as a proxy in front of a phone, reopens its TCP window only after it has emptied much of its buffer. At 4 KB a
	// second the node then sees no progress for half a minute or more. So an interleaved socket may stall for so many WriteTimeouts.
	// Meanwhile the idle timeout finds a dead client. On other sockets the kernel's send buffer bridges a stall.
	maxStallTimeouts = 24
)

// writeProgress tracks whether the client of a blocked connection still reads.
type writeProgress struct {
	deadline     int64  // for the next minProgressBytes, on the server's clock
	writtenBytes int    // that the kernel has taken since the deadline was set
	ackedBytes   uint64 // tcpState.ackedBytes when the deadline was set
}

func (o *Options) progressCheckInterval() int64 { return int64(o.WriteTimeout) / progressChecks }

// startWriteDeadline is called when the connection becomes blocked. c.mu is held.
func (c *Conn) startWriteDeadline() {
	now := c.srv.clock.now()
	c.sendQueue.progress = writeProgress{deadline: now + int64(c.srv.opt.WriteTimeout), ackedBytes: c.transport.queryTCPState().ackedBytes}
	c.srv.clock.scheduleCheck(c, now+c.srv.opt.progressCheckInterval())
}

// writeDeadline returns when the client must have made progress. c.mu is held.
func (c *Conn) writeDeadline() int64 {
	deadline := c.sendQueue.progress.deadline
	if !c.isInterleaved {
		return deadline
	}
	return deadline + (maxStallTimeouts-1)*int64(c.srv.opt.WriteTimeout)
}

// enforceWriteDeadline closes the connection if its client has made no progress in time. Otherwise it returns when to check again, or 0 if
// nothing waits.
func (c *Conn) enforceWriteDeadline(now int64) (nextCheck int64) {
	if !c.blocked.Load() {
		return 0
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.blocked.Load() || c.isClosing() {
		return 0
	}

	p := &c.sendQueue.progress
	interval := c.srv.opt.progressCheckInterval()
	acked := c.transport.queryTCPState().ackedBytes
	if p.writtenBytes >= minProgressBytes || acked >= p.ackedBytes+minProgressBytes {
		lastCheck := now - interval // the progress may be that old
		*p = writeProgress{deadline: lastCheck + int64(c.srv.opt.WriteTimeout), ackedBytes: acked}
	}
	if deadline := c.writeDeadline(); now < deadline {
		return min(deadline, now+interval)
	}

	c.abortLocked(ReasonSlowConsumer)
	return 0
}
