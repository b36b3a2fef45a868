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

// loop serves many connections with one goroutine. Its epoll descriptor is edge-triggered and is itself watched by Go's poller. So no
// thread blocks in the loop, and an idle connection needs no goroutine, no buffer, and no entry in Go's poller.
//
// The loop works in rounds. In each round it does one read for every player that has sent something. If there may be more to read, the
// connection gets its next turn after all others. Of the connections before WELCOME or after their end, only a few get a turn in each
// round. So however many strangers connect at once, a player waits only for these few.
type loop struct {
	srv  *Server
	no   int // index in Server.loops
	ep   int
	bell int // an eventfd in ep: wakes the loop when it waits and somebody pokes a connection
	file *os.File
	raw  syscall.RawConn

	// Used by the loop's goroutine alone.
	buf    []byte
	events []syscall.EpollEvent
	round  []ready
	share  share
	again  []*Conn // connections that filled the buffer in this round, so there may be more to read

	mu       sync.Mutex // guards the fields below
	slots    []*Conn    // indexed by wire.slot
	free     []int32
	poked    []*Conn
	others   []*Conn // connections that are not players, or not any more, waiting for a turn; their events are in wire.late
	parked   bool    // the loop waits for events, or is about to
	stopping bool
	served   int       // how many turns the others have had
	turned   sync.Cond // served has grown
}

// ready is a connection that has a turn in this round, with the events that epoll reported for it.
type ready struct {
	conn   *Conn
	events uint32
}

// wire is a connection's place in a loop. Its transport is (*polled)(c).
type wire struct {
	fd      int32
	slot    int32
	late    uint16 // used by the loop alone: the events while the connection is in loop.others, which all fit in 16 bits; 0: it is not there
	loop    uint8  // index in Server.loops
	hungUp  bool   // used by the loop alone: the client has closed its sending side
	gone    bool   // used by the loop alone: the connection is closed
	isAgain bool   // used by the loop alone: the connection is in loop.again
	isPoked bool   // guarded by loop.mu: the connection is in loop.poked

	isInterleaved bool // guarded by Conn.mu, see Conn.Interleave; it is here because Conn has no other free byte
}

const (
	edges      = syscall.EPOLLIN | syscall.EPOLLRDHUP | 1<<31 // 1<<31 is EPOLLET, which package syscall declares as a negative number
	hangups    = syscall.EPOLLRDHUP | syscall.EPOLLHUP | syscall.EPOLLERR
	roundSize  = 32               // small enough that the sockets are still in the CPU's cache when the answers are written
	othersSize = 4                // turns per round for connections that are not players: closing a socket takes 0.1 ms
	maxAwaited = 4 * acceptInARow // a connection needs up to three turns as one of the others
	bellSlot   = -1
	pollPause  = 10 * time.Millisecond
	eventfdOpt = syscall.O_NONBLOCK | syscall.O_CLOEXEC
)

// loopsByDefault returns a little more than half of the processors. A saturated node gives each busy goroutine the same time, and one loop
// among the workers and links of two cores would get too little to read its sockets.
func loopsByDefault() int { return runtime.GOMAXPROCS(0)/2 + 1 }

// newLoop opens the epoll descriptor of a loop, and an eventfd to wake it.
func newLoop(s *Server, no int) (*loop, error) {
	ep, err := syscall.EpollCreate1(syscall.EPOLL_CLOEXEC)
	if err != nil {
		return nil, os.NewSyscallError("epoll_create1", err)
	}

	_ = syscall.SetNonblock(ep, true) // otherwise os.NewFile would not register it with Go's poller
	l := &loop{srv: s, no: no, ep: ep, bell: -1, file: os.NewFile(uintptr(ep), "epoll"), buf: make([]byte, readBuffer),
		events: make([]syscall.EpollEvent, roundSize)}
	l.turned.L = &l.mu
	l.raw, _ = l.file.SyscallConn() // fails only for a nil file

	if err := l.file.SetReadDeadline(time.Time{}); err != nil {
		return nil, l.fail(err) // Go's poller does not accept the descriptor
	}

	bell, _, errno := syscall.RawSyscall(syscall.SYS_EVENTFD2, 0, eventfdOpt, 0)
	if errno != 0 {
		return nil, l.fail(os.NewSyscallError("eventfd2", errno))
	}

	l.bell = int(bell)
	ev := syscall.EpollEvent{Events: edges, Fd: bellSlot}
	if err := syscall.EpollCtl(ep, syscall.EPOLL_CTL_ADD, l.bell, &ev); err != nil {
		return nil, l.fail(os.NewSyscallError("epoll_ctl", err))
	}
	return l, nil
}

func (l *loop) fail(err error) error {
	l.release()
	return fmt.Errorf("listener: make a poll loop: %w", err)
}

func (l *loop) release() {
	if l.bell >= 0 {
		_ = syscall.Close(l.bell)
	}
	_ = l.file.Close()
}

// run serves until stop has been called and all connections are closed.
func (l *loop) run() {
	defer l.release()
	for over := false; !over; {
		if err := l.raw.Read(func(uintptr) bool { over = l.work(); return over }); err != nil {
			l.srv.log.Error("the poll loop cannot wait", "err", err)
			time.Sleep(pollPause)
		}
	}
}

// work does rounds until there is nothing to do. It returns true when the loop has ended for good.
func (l *loop) work() bool {
	for rounds := 0; ; rounds++ {
		isQuiet := rounds == 1 && len(l.round) == 1 // then there is rarely another event. If there is, Go's poller reports it
		over, idle := l.gather(!isQuiet)
		if idle {
			return over
		}
		if rounds > 0 { // the workers have just got messages, and run first. Not after the last round: yielding wakes another thread
			l.share.yield()
		}
		for _, r := range l.round {
			l.turn(r.conn, r.events)
		}
		clear(l.round)
	}
}

// gather collects the connections of the next round: all players that have events, were poked or may have more to read, then a few of the
// others. If there are none, the loop counts as parked from then on.
func (l *loop) gather(asksKernel bool) (over, idle bool) {
	l.round = l.round[:0]
	for more := asksKernel; more && len(l.round) < roundSize; { // continue, because players may come after many others in epoll's list
		n := epollWait(l.ep, l.events)
		l.note(l.events[:n])
		more = n == roundSize
	}

	for _, c := range l.again {
		c.isAgain = false
		l.put(c, syscall.EPOLLIN)
	}

	clear(l.again)
	l.again = l.again[:0]
	l.mu.Lock()
	defer l.mu.Unlock()

	for _, c := range l.poked {
		c.isPoked = false
		l.put(c, syscall.EPOLLIN)
	}

	clear(l.poked)
	l.poked = l.poked[:0]
	few := min(len(l.others), othersSize)
	for _, c := range l.others[:few] {
		l.round = append(l.round, ready{c, uint32(c.late)})
		c.late = 0
	}

	l.others = slices.Delete(l.others, 0, few)
	if few > 0 {
		l.served += few
		l.turned.Broadcast()
	}

	l.parked = len(l.round) == 0
	return l.stopping && len(l.free) == len(l.slots), l.parked
}

// note puts the connections that epoll reported into the round or into others.
func (l *loop) note(events []syscall.EpollEvent) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, e := range events {
		if e.Fd == bellSlot || int(e.Fd) >= len(l.slots) {
			continue
		}
		// otherwise the event belongs to a socket that is closed, whose slot may be in use again
		if c := l.slots[e.Fd]; c != nil && int32(c.id) == e.Pad {
			l.put(c, e.Events)
		}
	}
}

// put adds a player to this round. Other connections go to the end of others.
func (l *loop) put(c *Conn, events uint32) {
	if phase(c.phase.Load()) == phaseLive {
		l.round = append(l.round, ready{c, events})
		return
	}
	if c.late == 0 {
		l.others = append(l.others, c)
	}
	c.late |= uint16(events)
}

// turn does one connection's work in a round.
func (l *loop) turn(c *Conn, events uint32) {
	if c.gone {
		return
	}

	c.hungUp = c.hungUp || events&hangups != 0 // remember it: epoll reports the hangup only once, but the end of the stream must be read too
	if c.blocked.Load() && events&(syscall.EPOLLOUT|hangups) != 0 {
		c.drain()
	}
	if events&(syscall.EPOLLIN|hangups) == 0 {
		return
	}

	switch c.step(l.buf, c.hungUp) {
	case turnAgain:
		if !c.isAgain {
			c.isAgain = true
			l.again = append(l.again, c)
		}
	case turnOver:
		l.forget(c)
		l.srv.leave(c)
	case turnWait:
	}
}

// take makes the loop the owner of a connection with this descriptor. It is safe for concurrent use.
func (l *loop) take(c *Conn, fd int) {
	c.wire = wire{loop: uint8(l.no), fd: int32(fd)}
	c.transport = (*polled)(c)
	l.mu.Lock()
	if n := len(l.free); n > 0 {
		c.slot = l.free[n-1]
		l.free = l.free[:n-1]
		l.slots[c.slot] = c
	} else {
		c.slot = int32(len(l.slots))
		l.slots = append(l.slots, c)
	}
	l.mu.Unlock()
}

// watch tells the kernel to report events of a connection to the loop.
func (l *loop) watch(c *Conn) {
	if err := (*polled)(c).control(syscall.EPOLL_CTL_ADD, edges); err != nil {
		l.srv.log.Error("cannot watch a connection", "conn", c.id, "err", err)
		c.abandon(ReasonReset)
	}
}

// awaitOthers returns when the connections that are in others now have had their turn, or maxAwaited of them. Strangers can make that
// list long.
func (l *loop) awaitOthers() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for until := l.served + min(len(l.others), maxAwaited); l.served < until; {
		l.turned.Wait()
	}
}

// forget frees the slot of a connection. Only the loop calls it, so a slot never changes hands within a round.
func (l *loop) forget(c *Conn) {
	c.gone = true
	l.mu.Lock()
	l.slots[c.slot] = nil
	l.free = append(l.free, c.slot)
	l.mu.Unlock()
}

// stop ends the loop once its connections are closed.
func (l *loop) stop() {
	l.mu.Lock()
	l.stopping = true
	l.ring()
	l.mu.Unlock()
}

// ring wakes the loop if it waits. l.mu is held.
func (l *loop) ring() {
	if !l.parked {
		return
	}
	l.parked = false
	one := uint64(1)
	// edge-triggered, so nobody needs to read the eventfd
	_, _, _ = syscall.RawSyscall(syscall.SYS_WRITE, uintptr(l.bell), uintptr(unsafe.Pointer(&one)), unsafe.Sizeof(one))
}

// polled is the transport of a connection in a loop.
type polled Conn

// read and write make the first system call themselves. In a profile, each function on the stack of a system call costs about 0.3 % of
// an echo, probably because the processor mispredicts its return.
func (p *polled) read(b []byte) (int, error) {
	n, _, errno := syscall.RawSyscall6(syscall.SYS_RECVFROM, uintptr(p.fd), uintptr(unsafe.Pointer(unsafe.SliceData(b))), uintptr(len(b)), 0,
		0, 0)
	if int(n) > 0 {
		return int(n), nil
	}
	if err := readError(errno); err != nil {
		return 0, err
	}
	return readFD(int(p.fd), b)
}

func (p *polled) write(b []byte) (int, error) {
	flags := uintptr(syscall.MSG_NOSIGNAL)
	if p.isInterleaved {
		flags |= syscall.MSG_EOR // otherwise the kernel ignores limitUnsent until its last segment has 64 KiB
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

func (p *polled) inspect() kernelView { return inspect(int(p.fd)) }
func (p *polled) limitUnsent()        { limitUnsent(int(p.fd)) }
func (p *polled) halfClose() {
	_, _, _ = syscall.RawSyscall(syscall.SYS_SHUTDOWN, uintptr(p.fd), syscall.SHUT_WR, 0)
}
func (p *polled) close() { _, _, _ = syscall.RawSyscall(syscall.SYS_CLOSE, uintptr(p.fd), 0, 0) }

// awaitWritable registers for the event again. So the kernel reports it even if the socket became writable just before.
func (p *polled) awaitWritable() { _ = p.control(syscall.EPOLL_CTL_MOD, edges|syscall.EPOLLOUT) }

func (p *polled) owner() *loop { return p.srv.loops[p.loop] }

func (p *polled) control(op int, events uint32) error {
	ev := syscall.EpollEvent{Events: events, Fd: p.slot, Pad: int32(p.id)}
	return os.NewSyscallError("epoll_ctl", syscall.EpollCtl(p.owner().ep, op, int(p.fd), &ev))
}

func (p *polled) poke() {
	l := p.owner()
	l.mu.Lock()
	defer l.mu.Unlock()
	if !p.isPoked {
		p.isPoked = true
		l.poked = append(l.poked, (*Conn)(p))
		l.ring()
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
