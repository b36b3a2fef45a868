package listener

import (
	"sync"
	"time"

	"gamed/internal/base/limit"
	"gamed/protocol"
)

// clientWait is a stopwatch for the time that a client has kept the node waiting for HELLO, or in an HTTP request. It pauses while the
// connection is in one of the node's queues, so a busy node does not time clients out for its own delay. It is safe for concurrent use.
type clientWait struct {
	mu        sync.Mutex
	since     int64 // moves forward by the length of each pause
	pausedAt  int64
	resumedAt int64         // no earlier time can be refunded
	earlier   time.Duration // the sum of the waits before the last restart
	pauses    int           // a connection can be in two queues
}

func (w *clientWait) pause(clock *timerWheel) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.pauses == 0 {
		w.pausedAt = clock.now()
	}
	w.pauses++
}

func (w *clientWait) resume(clock *timerWheel) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.pauses--
	if w.pauses == 0 {
		w.resumedAt = clock.now()
		w.since += w.resumedAt - w.pausedAt
	}
}

// refund turns the last d into a pause.
func (w *clientWait) refund(now int64, d time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if from := max(now-int64(d), w.resumedAt, w.since); w.pauses == 0 && from < now {
		w.since += now - from
		w.resumedAt = now
	}
}

// restart begins the next wait, and returns the sum of all earlier ones.
func (w *clientWait) restart(now int64) time.Duration {
	last := w.elapsed(now)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.earlier += last
	w.since = now
	w.pausedAt = now
	return w.earlier
}

func (w *clientWait) elapsed(now int64) time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.pauses > 0 {
		now = w.pausedAt
	}
	return time.Duration(now - w.since)
}

// pauseWait and resumeWait enclose a time in which it is the node's turn. After HELLO they do nothing.
func (c *Conn) pauseWait() {
	if a := c.arrival.Load(); a != nil {
		a.wait.pause(c.srv.clock)
	}
}

func (c *Conn) resumeWait() {
	if a := c.arrival.Load(); a != nil {
		a.wait.resume(c.srv.clock)
	}
}

// restartWait begins the next step of an HTTP connection: a request, or the wait for one. The waits add up to stallTimeout. Otherwise a
// client could keep its place with a tiny request now and then.
func (c *Conn) restartWait() {
	now := c.srv.clock.now()
	c.lastFrameAt.Store(now)
	if a := c.arrival.Load(); a != nil && a.wait.restart(now) >= stallTimeout {
		c.srv.arrivals.setProgress(c, stalled)
	}
	c.srv.clock.scheduleCheck(c, now+int64(min(stallTimeout, c.srv.opt.HelloTimeout)))
}

// typingTimeout replaces HelloTimeout for a person who tries nc on the node's own machine. Such a connection still counts as stalled
// after stallTimeout, so a full node evicts it first.
const typingTimeout = time.Minute

// endTypingTimeout starts HelloTimeout for a connection on loopback, once its first bytes show that it is not in word mode.
func (c *Conn) endTypingTimeout() {
	if a := c.arrival.Load(); a != nil && a.mayBeTyped.Load() {
		c.restartWait()
		a.mayBeTyped.Store(false)
	}
}

// newJob returns a job that the caller must submit. Until it starts, the connection's clientWait pauses and its input stays in the kernel.
func (c *Conn) newJob(queue *workQueue, start func()) *job {
	j := &job{queue: queue, addr: limit.AddrKey(c.RemoteAddr().Addr()), start: start}
	a := c.arrival.Load()
	if a == nil { // it has just been evicted
		return j
	}

	c.pauseWait()
	a.isQueued.Store(true)
	j.start = func() {
		c.srv.arrivals.setProgress(c, served)
		c.resumeWait()
		a.isQueued.Store(false)
		start()
	}
	return j
}

func (c *Conn) isQueued() bool {
	a := c.arrival.Load()
	return a != nil && a.isQueued.Load()
}

// minReadDelay is the shortest delay that readDelay reports. A flooding client always has unread input, but it is never that old.
const minReadDelay = time.Second

// readDelay returns for how long the client's last input has waited in the kernel, because the reader is behind. Otherwise it returns 0.
func (c *Conn) readDelay() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()

	isThrottled := c.readerWakeupAt.Load() != 0
	if c.isClosing() || isThrottled || !c.transport.hasUnreadInput() {
		return 0
	}
	if silence := c.transport.queryTCPState().silence; silence >= minReadDelay {
		return silence
	}
	return 0
}

// enforceArrivalDeadlines enforces the deadlines of a connection before HELLO. It returns when to check again, or 0 for never.
func (s *Server) enforceArrivalDeadlines(c *Conn, current phase, now int64) (nextCheck int64) {
	a := c.arrival.Load()
	if a == nil { // the phase has just changed
		return now
	}

	if a.wait.elapsed(now) >= minReadDelay {
		if delay := c.readDelay(); delay > 0 {
			a.wait.refund(now, delay)
			c.wakeReader() // the poll loop then queues it, which pauses the wait
		}
	}
	if current == phaseHTTP {
		return s.enforceExchangeDeadlines(a, now)
	}

	timeout := s.opt.HelloTimeout
	if a.mayBeTyped.Load() {
		timeout = max(timeout, typingTimeout)
	}

	waited := a.wait.elapsed(now)
	switch {
	case waited >= timeout && current == phaseHTTPIdle:
		c.requestClose(closeInfo{reason: ReasonHTTP})
	case waited >= timeout:
		c.closeWithGoaway(protocol.CodeHelloTimeout, "timed out waiting for HELLO")
	case time.Duration(now-c.lastFrameAt.Load())-waited >= maxQueueTime:
		c.requestClose(closeInfo{reason: ReasonCrowded})
	case waited >= stallTimeout:
		s.arrivals.setProgress(c, stalled)
		return now + int64(timeout-waited)
	default:
		return now + int64(min(stallTimeout, timeout)-waited)
	}
	return 0
}

// enforceExchangeDeadlines times an HTTP request out. If its client sends or reads slowly, it also yields its slot to a waiting one.
func (s *Server) enforceExchangeDeadlines(a *arrival, now int64) (nextCheck int64) {
	c := a.conn
	if now >= c.lastFrameAt.Load()+int64(exchangeTimeout) {
		c.abort(ReasonHTTP)
		return 0
	}
	if left := stallTimeout - a.wait.elapsed(now); left > 0 {
		return now + int64(left)
	}

	if a.awaitsBody.Load() || c.IsBlocked() {
		s.arrivals.setProgress(c, stalled)
		if s.exchanges.isSlotWanted(limit.AddrKey(c.RemoteAddr().Addr())) {
			c.abort(ReasonCrowded)
		}
	}
	return now + int64(stallRecheck)
}
