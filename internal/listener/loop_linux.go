//go:build amd64 || arm64

package listener

import (
	"fmt"
	"os"
	"runtime"
	"slices"
	"sync"
	"syscall"
	"time"
	"unsafe"
)

// pollLoop serves many connections with one goroutine. Its epoll descriptor is edge-triggered and is itself watched by Go's poller. So no
// thread blocks in the loop, and an idle connection needs no goroutine, no buffer, and no entry in Go's poller.
//
// The loop works in batches. In each batch it does one read for every player that has sent something. If there may be more to read, the
// connection gets its next turn after all others. Of the connections before WELCOME or after their end, only a few (low priority) get a
// turn in each batch. So however many unauthenticated clients connect at once, a player waits only for these few.
//
// Players who send much more than a game needs (bulk) get their turns after the others too, and only for a bounded amount of input in each
// batch. They lose nothing while the loop has time. But however many flood it, a player who sends little does not wait for them.
type pollLoop struct {
	srv     *Server
	index   int // index in Server.loops
	epollFD int
	markFD  int // another eventfd, see inputBarrier
	wakeFD  int // an eventfd in epollFD: wakes the loop when it waits and somebody wakes a connection
	file    *os.File
	raw     syscall.RawConn

	// Used by the loop's goroutine alone.
	buf       []byte
	events    []syscall.EpollEvent
	batch     []readyConn
	yielder   fairYielder
	readAgain []*Conn       // connections that filled the buffer in this batch, so there may be more to read
	bulk      []*Conn       // players over their input allowance, waiting for a turn; see pollState.deferredEvents
	usedUntil []int64       // by slot: when the connection's input allowance is fully refilled, on the server's clock
	now       int64         // when the batch began, on the server's clock
	bytesRead int           // bytes read in the current turn; compressed messages count with their inflated size
	barrier   *inputBarrier // the barrier that is queued in epoll's ready list; nil: none
	passed    *inputBarrier // the barrier that epoll reported in this batch

	mu          sync.Mutex // guards the fields below
	slots       []*Conn    // indexed by pollState.slot
	freeSlots   []int32
	woken       []*Conn
	nextBarrier *inputBarrier // collects the callbacks that wait until the sockets' pending input is read
	// connections that are not logged in yet, or are closing, waiting for a turn; their events are in pollState.deferredEvents
	lowPriority      []*Conn
	isParked         bool // the loop waits for events, or is about to
	isStopping       bool
	lowPriorityTurns int       // how many turns the connections in lowPriority have had
	turnTaken        sync.Cond // lowPriorityTurns has grown
}

// readyConn is a connection that has a turn in this batch, with the events that epoll reported for it.
type readyConn struct {
	conn          *Conn
	events        uint32
	isLowPriority bool
}

// pollState is a poll loop's state for one connection. Its transport is (*epollTransport)(c).
type pollState struct {
	fd   int32
	slot int32
	// used by the loop alone: the epoll events, which all fit in 16 bits, of a connection that waits in pollLoop.lowPriority or pollLoop.bulk;
	// 0: the connection is in neither list
	deferredEvents uint16
	loop           uint8 // index in Server.loops
	hungUp         bool  // used by the loop alone: the client has closed its sending side
	isClosed       bool  // used by the loop alone: the connection is closed
	isInReadAgain  bool  // used by the loop alone: the connection is in pollLoop.readAgain
	isWoken        bool  // guarded by pollLoop.mu: the connection is in pollLoop.woken

	isInterleaved bool // guarded by Conn.mu, see Conn.Interleave; it is here because Conn has no other free byte
}

const (
	readEvents          = syscall.EPOLLIN | syscall.EPOLLRDHUP | 1<<31 // 1<<31 is EPOLLET, which package syscall declares as a negative number
	hangupEvents        = syscall.EPOLLRDHUP | syscall.EPOLLHUP | syscall.EPOLLERR
	batchSize           = 32                  // small enough that the sockets are still in the CPU's cache when the replies are written
	lowPriorityPerBatch = 16                  // turns per batch for connections that are not logged in: closing one takes 0.1 ms
	maxAwaited          = 4 * acceptsPerYield // most low-priority turns that acceptLoop waits for; a connection needs up to three
	wakeSlot            = -1
	markSlot            = -2
	pollPause           = 10 * time.Millisecond
	eventfdOpt          = syscall.O_NONBLOCK | syscall.O_CLOEXEC
)

// A player's input allowance is 8 KiB or 20 reads a second, with a burst of two seconds' worth. A player who sends more counts as bulk, and
// is read after the other players.
const (
	costPerByte       = int64(time.Second) / (8 << 10)
	minCostPerRead    = int64(time.Second) / 20
	maxUsedAhead      = int64(2 * time.Second)
	promptReadSize    = 4 << 10  // the most bytes per turn that are read from a player within the allowance
	bulkBytesPerBatch = 64 << 10 // a batch serves no more bulk connections once it has read this much from them
)

// defaultLoopCount returns a little more than half of the processors. A saturated node gives each busy goroutine the same time, so on two
// cores a single poll loop, competing with the workers and the links to other nodes, would get too little CPU time to read its sockets.
func defaultLoopCount() int { return runtime.GOMAXPROCS(0)/2 + 1 }

// newPollLoop opens the epoll descriptor of a loop, and an eventfd to wake it.
func newPollLoop(s *Server, index int) (*pollLoop, error) {
	ep, err := syscall.EpollCreate1(syscall.EPOLL_CLOEXEC)
	if err != nil {
		return nil, os.NewSyscallError("epoll_create1", err)
	}

	_ = syscall.SetNonblock(ep, true) // otherwise os.NewFile would not register it with Go's poller
	l := &pollLoop{srv: s, index: index, epollFD: ep, wakeFD: -1, markFD: -1, file: os.NewFile(uintptr(ep), "epoll"),
		buf: make([]byte, readBufferSize), events: make([]syscall.EpollEvent, batchSize)}
	l.turnTaken.L = &l.mu
	l.raw, _ = l.file.SyscallConn() // fails only for a nil file

	if err := l.file.SetReadDeadline(time.Time{}); err != nil {
		return nil, l.closeAndWrapError(err) // Go's poller does not accept the descriptor
	}

	if l.wakeFD, err = l.addEventFD(wakeSlot); err != nil {
		return nil, l.closeAndWrapError(err)
	}
	if l.markFD, err = l.addEventFD(markSlot); err != nil {
		return nil, l.closeAndWrapError(err)
	}
	return l, nil
}

// addEventFD opens an eventfd whose events have this slot. After an error the caller closes fd, unless it is -1.
func (l *pollLoop) addEventFD(slot int32) (fd int, _ error) {
	opened, _, errno := syscall.RawSyscall(syscall.SYS_EVENTFD2, 0, eventfdOpt, 0)
	if errno != 0 {
		return -1, os.NewSyscallError("eventfd2", errno)
	}
	ev := syscall.EpollEvent{Events: readEvents, Fd: slot}
	return int(opened), os.NewSyscallError("epoll_ctl", syscall.EpollCtl(l.epollFD, syscall.EPOLL_CTL_ADD, int(opened), &ev))
}

func (l *pollLoop) closeAndWrapError(err error) error {
	l.closeDescriptors()
	return fmt.Errorf("listener: make a poll loop: %w", err)
}

func (l *pollLoop) closeDescriptors() {
	l.mu.Lock()
	l.isParked = false // so that nobody writes to wakeFD any more
	l.mu.Unlock()

	for _, fd := range [...]int{l.wakeFD, l.markFD} {
		if fd >= 0 {
			_ = syscall.Close(fd)
		}
	}
	_ = l.file.Close()
}

// run serves until requestStop has been called and all connections are closed.
func (l *pollLoop) run() {
	defer l.closeDescriptors()
	for isStopped := false; !isStopped; {
		if err := l.raw.Read(func(uintptr) bool { isStopped = l.serveUntilIdle(); return isStopped }); err != nil {
			l.srv.log.Error("the poll loop cannot wait", "err", err)
			time.Sleep(pollPause)
		}
	}
}

// serveUntilIdle serves batches until there is nothing to do. It returns true when the loop has stopped.
func (l *pollLoop) serveUntilIdle() (isStopped bool) {
	turns := 0
	for batches := 0; ; batches++ {
		// If the first batch served only one connection, another event is unlikely, so skip polling the kernel. Go's poller reports one that does
		// come.
		isQuiet := batches == 1 && turns == 1 && l.barrier == nil
		isDone, isIdle := l.collectBatch(!isQuiet)
		if isIdle {
			return isDone
		}
		if batches > 0 { // let the workers handle the last batch's messages. Only if work is left: a yield wakes another thread
			l.yielder.maybeYield()
		}
		l.srv.clock.waitWhileLate()
		for _, r := range l.batch {
			buf := l.buf
			if phase(r.conn.phase.Load()) == phaseLive {
				buf = buf[:promptReadSize]
			}
			l.serveConn(r.conn, r.events, buf)
			if r.isLowPriority {
				r.conn.resumeWait()
			}
		}
		clear(l.batch)
		if l.passed != nil {
			l.passed.finish()
			l.passed = nil
		}
		turns = len(l.batch) + l.serveBulk()
	}
}

// serveBulk serves the first connections in l.bulk, the players who are over their input allowance. It returns how many it served.
func (l *pollLoop) serveBulk() (turns int) {
	bytes := 0
	for ; turns < min(len(l.bulk), batchSize) && bytes < bulkBytesPerBatch; turns++ {
		c := l.bulk[turns]
		events := uint32(c.deferredEvents)
		c.deferredEvents = 0
		l.serveConn(c, events, l.buf)
		bytes += l.bytesRead
	}
	l.bulk = slices.Delete(l.bulk, 0, turns)

	// Without a yield, loops that are busy with flooding clients would occupy all processors, and each other goroutine would wait 10 ms for
	// its turn.
	if isCrowdWaiting := len(l.batch) >= batchSize; bytes >= bulkBytesPerBatch && !isCrowdWaiting {
		runtime.Gosched()
	}
	return turns
}

// chargeTurn charges the bytes that were just read to the player's input allowance.
func (l *pollLoop) chargeTurn(c *Conn) {
	if missing := int(c.slot) + 1 - len(l.usedUntil); missing > 0 {
		l.usedUntil = append(l.usedUntil, make([]int64, missing)...)
	}
	cost := max(int64(l.bytesRead)*costPerByte, minCostPerRead)
	l.usedUntil[c.slot] = min(max(l.usedUntil[c.slot], l.now)+cost, l.now+2*maxUsedAhead)
}

func (l *pollLoop) isBulk(c *Conn) bool {
	return int(c.slot) < len(l.usedUntil) && l.usedUntil[c.slot] > l.now+maxUsedAhead
}

// inputBarrier holds callbacks that wait until the loop has read its sockets' pending input. Epoll reports descriptors in the order in
// which they became ready. So the loop writes to markFD, and when that event is reported, all earlier input has had its turn.
type inputBarrier struct{ waiters []func() }

func (b *inputBarrier) finish() {
	for _, done := range b.waiters {
		done()
	}
}

// afterInput calls done on the loop's goroutine, when the loop has read every player's socket that has input now, except for players over
// their input allowance. It is safe for concurrent use.
func (l *pollLoop) afterInput(done func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.nextBarrier == nil {
		l.nextBarrier = &inputBarrier{}
	}
	l.nextBarrier.waiters = append(l.nextBarrier.waiters, done)
	l.wakeIfParked()
}

// sendNextBarrier puts the next inputBarrier at the end of epoll's ready list, by writing to markFD, unless one is pending. l.mu is held.
func (l *pollLoop) sendNextBarrier() {
	if l.barrier == nil && l.nextBarrier != nil {
		l.barrier = l.nextBarrier
		l.nextBarrier = nil
		signalEventFD(l.markFD)
	}
}

// collectBatch collects the connections of the next batch: all players that have events, were woken or may have more to read, then a few of
// the others. If there are none, the loop counts as parked from then on.
func (l *pollLoop) collectBatch(pollKernel bool) (isStopped, isIdle bool) {
	l.batch = l.batch[:0]
	l.now = l.srv.clock.now()
	for more := pollKernel; more && len(l.batch) < batchSize; { // continue, because players may come after many others in epoll's list
		n := epollWait(l.epollFD, l.events)
		l.enqueueEvents(l.events[:n])
		more = n == batchSize
	}

	for _, c := range l.readAgain {
		c.isInReadAgain = false
		l.enqueueByPriority(c, syscall.EPOLLIN)
	}

	clear(l.readAgain)
	l.readAgain = l.readAgain[:0]
	l.mu.Lock()
	defer l.mu.Unlock()

	for _, c := range l.woken {
		c.isWoken = false
		l.enqueueByPriority(c, syscall.EPOLLIN)
	}

	clear(l.woken)
	l.woken = l.woken[:0]
	l.takeLowPriority()

	l.sendNextBarrier()
	l.isParked = len(l.batch)+len(l.bulk) == 0 && l.barrier == nil && l.passed == nil
	return l.isStopping && len(l.freeSlots) == len(l.slots), l.isParked
}

// takeLowPriority moves a few connections from both ends of l.lowPriority into the batch. The newest ones include health checks and the
// next steps of handshakes that have begun, which must not wait for a whole crowd. l.mu is held.
func (l *pollLoop) takeLowPriority() {
	few := min(len(l.lowPriority), lowPriorityPerBatch)
	if few == 0 {
		return
	}

	oldest := few / 2
	newestFrom := len(l.lowPriority) - (few - oldest)
	for _, end := range [...][]*Conn{l.lowPriority[:oldest], l.lowPriority[newestFrom:]} {
		for _, c := range end {
			l.batch = append(l.batch, readyConn{conn: c, events: uint32(c.deferredEvents), isLowPriority: true})
			c.deferredEvents = 0
		}
		clear(end)
	}

	l.lowPriority = slices.Delete(l.lowPriority[:newestFrom], 0, oldest)
	l.lowPriorityTurns += few
	l.turnTaken.Broadcast()
}

// enqueueEvents puts the connections that epoll reported into the batch or into lowPriority.
func (l *pollLoop) enqueueEvents(events []syscall.EpollEvent) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, e := range events {
		if e.Fd == markSlot {
			l.passed = l.barrier
			l.barrier = nil
		}
		if e.Fd < 0 || int(e.Fd) >= len(l.slots) {
			continue
		}
		// otherwise the event belongs to a socket that is closed, whose slot may be in use again
		if c := l.slots[e.Fd]; c != nil && int32(c.id) == e.Pad {
			l.enqueueByPriority(c, e.Events)
		}
	}
}

// enqueueByPriority adds a player to this batch or, if the player is over its input allowance, to the end of l.bulk. Other connections go
// to the end of lowPriority.
func (l *pollLoop) enqueueByPriority(c *Conn, events uint32) {
	isPlayer := phase(c.phase.Load()) == phaseLive
	switch {
	case isPlayer && !l.isBulk(c):
		l.batch = append(l.batch, readyConn{conn: c, events: events})
		return
	case c.deferredEvents != 0:
	case isPlayer:
		l.bulk = append(l.bulk, c)
	default:
		l.lowPriority = append(l.lowPriority, c)
		c.pauseWait()
	}
	c.deferredEvents |= uint16(events)
}

// serveConn does one connection's work in a batch.
func (l *pollLoop) serveConn(c *Conn, events uint32, buf []byte) {
	l.bytesRead = 0
	if c.isClosed {
		return
	}

	// remember it: epoll reports the hangup only once, but the end of the stream must be read too
	c.hungUp = c.hungUp || events&hangupEvents != 0
	if c.blocked.Load() && events&(syscall.EPOLLOUT|hangupEvents) != 0 {
		c.flushSendQueue()
	}
	if events&(syscall.EPOLLIN|hangupEvents) == 0 {
		return
	}

	result := c.serveOnce(buf, c.hungUp)
	if c.web != nil {
		l.bytesRead = max(l.bytesRead, c.web.inflation.bytesInTurn)
	}
	if l.bytesRead > 0 {
		l.chargeTurn(c)
	}

	switch result {
	case serveAgain:
		if !c.isInReadAgain {
			c.isInReadAgain = true
			l.readAgain = append(l.readAgain, c)
		}
	case serveClosed:
		l.removeConn(c)
		l.srv.unregisterConn(c)
	case serveWait:
	}
}

// addConn makes the loop the reader of a connection with this descriptor. It is safe for concurrent use.
func (l *pollLoop) addConn(c *Conn, fd int) {
	c.pollState = pollState{loop: uint8(l.index), fd: int32(fd)}
	c.transport = (*epollTransport)(c)
	l.mu.Lock()
	if n := len(l.freeSlots); n > 0 {
		c.slot = l.freeSlots[n-1]
		l.freeSlots = l.freeSlots[:n-1]
		l.slots[c.slot] = c
	} else {
		c.slot = int32(len(l.slots))
		l.slots = append(l.slots, c)
	}
	l.mu.Unlock()
}

// registerWithEpoll tells the kernel to report events of a connection to the loop.
func (l *pollLoop) registerWithEpoll(c *Conn) {
	if err := (*epollTransport)(c).epollCtl(syscall.EPOLL_CTL_ADD, readEvents); err != nil {
		l.srv.log.Error("cannot watch a connection", "conn", c.id, "err", err)
		c.abort(ReasonReset)
	}
}

// waitUntilLowPriorityConnsServed blocks until the loop has served as many connections as l.lowPriority has in excess of the argument lead.
// It waits for at most maxAwaited of them, because unauthenticated clients can make that list long.
func (l *pollLoop) waitUntilLowPriorityConnsServed(lead int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	excess := len(l.lowPriority) - lead
	for until := l.lowPriorityTurns + min(excess, maxAwaited); l.lowPriorityTurns < until; {
		l.turnTaken.Wait()
	}
}

// removeConn frees the slot of a connection. Only the loop calls it, so a slot never changes hands within a batch.
func (l *pollLoop) removeConn(c *Conn) {
	c.isClosed = true
	if int(c.slot) < len(l.usedUntil) {
		l.usedUntil[c.slot] = 0
	}
	l.mu.Lock()
	l.slots[c.slot] = nil
	l.freeSlots = append(l.freeSlots, c.slot)
	l.mu.Unlock()
}

// requestStop ends the loop once its connections are closed.
func (l *pollLoop) requestStop() {
	l.mu.Lock()
	l.isStopping = true
	l.wakeIfParked()
	l.mu.Unlock()
}

// wakeIfParked wakes the loop if it waits. l.mu is held.
func (l *pollLoop) wakeIfParked() {
	if !l.isParked {
		return
	}
	l.isParked = false
	signalEventFD(l.wakeFD)
}

// signalEventFD makes epoll report an eventfd. It is edge-triggered, so nobody needs to read the eventfd.
func signalEventFD(fd int) {
	one := uint64(1)
	_, _, _ = syscall.RawSyscall(syscall.SYS_WRITE, uintptr(fd), uintptr(unsafe.Pointer(&one)), unsafe.Sizeof(one))
}

// epollTransport is the transport of a connection in a loop.
type epollTransport Conn

// read and write make their first system call directly, not through a helper such as readFD. In a profile, each function on the stack of a
// system call adds about 0.3 % to the cost of echoing a message, probably because the processor mispredicts its return.
func (p *epollTransport) read(b []byte) (int, error) {
	n, _, errno := syscall.RawSyscall6(syscall.SYS_RECVFROM, uintptr(p.fd), uintptr(unsafe.Pointer(unsafe.SliceData(b))), uintptr(len(b)), 0,
		0, 0)
	if int(n) > 0 {
		p.assignedPollLoop().bytesRead += int(n)
		return int(n), nil
	}
	if err := readError(errno); err != nil {
		return 0, err
	}
	return readFD(int(p.fd), b)
}

func (p *epollTransport) write(b []byte) (int, error) {
	flags := uintptr(syscall.MSG_NOSIGNAL)
	if p.isInterleaved {
		flags |= syscall.MSG_EOR // otherwise the kernel ignores limitUnsentBytes until its last segment has 64 KiB
	}

	n, _, _ := syscall.RawSyscall6(syscall.SYS_SENDTO, uintptr(p.fd), uintptr(unsafe.Pointer(unsafe.SliceData(b))), uintptr(len(b)),
		flags, 0, 0)
	done := max(int(n), 0)
	if done == len(b) {
		return done, nil
	}

	rest, err := writeFD(int(p.fd), b[done:]) // a broken socket fails again
	return done + rest, err
}

func (p *epollTransport) queryTCPState() tcpState { return queryTCPState(int(p.fd)) }
func (p *epollTransport) hasUnreadInput() bool    { return hasUnreadInput(int(p.fd)) }
func (p *epollTransport) limitUnsentBytes()       { limitUnsentBytes(int(p.fd)) }
func (p *epollTransport) discardUnsentOnClose()   { discardUnsentOnClose(int(p.fd)) }
func (p *epollTransport) closeWrite() {
	_, _, _ = syscall.RawSyscall(syscall.SYS_SHUTDOWN, uintptr(p.fd), syscall.SHUT_WR, 0)
}
func (p *epollTransport) close() {
	_, _, _ = syscall.RawSyscall(syscall.SYS_CLOSE, uintptr(p.fd), 0, 0)
}

// flushWhenWritable registers for the event again. So the kernel reports it even if the socket became writable just before.
func (p *epollTransport) flushWhenWritable() {
	_ = p.epollCtl(syscall.EPOLL_CTL_MOD, readEvents|syscall.EPOLLOUT)
}

func (p *epollTransport) assignedPollLoop() *pollLoop { return p.srv.loops[p.loop] }

func (p *epollTransport) epollCtl(op int, events uint32) error {
	ev := syscall.EpollEvent{Events: events, Fd: p.slot, Pad: int32(p.id)}
	return os.NewSyscallError("epoll_ctl", syscall.EpollCtl(p.assignedPollLoop().epollFD, op, int(p.fd), &ev))
}

func (p *epollTransport) wakeReader() {
	l := p.assignedPollLoop()
	l.mu.Lock()
	defer l.mu.Unlock()
	if !p.isWoken {
		p.isWoken = true
		l.woken = append(l.woken, (*Conn)(p))
		l.wakeIfParked()
	}
}

// The calls below never block, so they bypass the Go scheduler, which saves time.

func epollWait(ep int, events []syscall.EpollEvent) int {
	for {
		n, _, errno := syscall.RawSyscall6(syscall.SYS_EPOLL_PWAIT, uintptr(ep), uintptr(unsafe.Pointer(&events[0])), uintptr(len(events)), 0, 0,
			0)
		switch errno {
		case 0:
			return int(n)
		case syscall.EINTR:
		default:
			return 0
		}
	}
}

func read(fd int, b []byte) (int, syscall.Errno) {
	n, _, errno := syscall.RawSyscall6(syscall.SYS_RECVFROM, uintptr(fd), uintptr(unsafe.Pointer(unsafe.SliceData(b))), uintptr(len(b)), 0, 0,
		0)
	return int(n), errno
}

func write(fd int, b []byte) (int, syscall.Errno) {
	n, _, errno := syscall.RawSyscall6(syscall.SYS_SENDTO, uintptr(fd), uintptr(unsafe.Pointer(unsafe.SliceData(b))), uintptr(len(b)),
		syscall.MSG_NOSIGNAL, 0, 0)
	return int(n), errno
}
