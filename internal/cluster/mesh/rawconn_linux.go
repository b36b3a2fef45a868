//go:build !race

package mesh

import (
	"io"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"unsafe"
)

// rawConn is a TCP connection whose system calls bypass Go's scheduler. That is safe because they never block. On a quiet node, an ordinary
// Read or Write wakes the runtime's monitor thread, and that wake-up costs more than the message itself. Deadlines and Close work as usual.
//
// One goroutine may read while another writes.
type rawConn struct {
	*net.TCPConn
	socket  syscall.RawConn
	in, out socketIO
	poll    func(step func(fd uintptr) bool) error // how Read waits

	isNonblocking atomic.Bool // Write must not wait
	mu            sync.Mutex  // guards out and backlog. TLS may write an alert on the reading goroutine
	backlog       []byte      // what the kernel did not take from a nonblocking Write
}

// socketIO is a Read or Write that is under way.
type socketIO struct {
	bytes []byte
	done  int
	errno syscall.Errno
	step  func(fd uintptr) (isOver bool) // made once, because a method value allocates
}

// WithRawCalls makes the system calls of a TCP connection bypass Go's scheduler, see rawConn. It returns other connections as they are.
func WithRawCalls(c net.Conn) net.Conn {
	tcp, ok := c.(*net.TCPConn)
	if !ok {
		return c
	}

	socket, err := tcp.SyscallConn()
	if err != nil {
		return c
	}

	r := &rawConn{TCPConn: tcp, socket: socket, poll: socket.Read}
	r.in.step = func(fd uintptr) bool { return r.in.rawSyscall(syscall.SYS_RECVFROM, fd) != syscall.EAGAIN }
	r.out.step = func(fd uintptr) bool {
		for r.out.rawSyscall(syscall.SYS_SENDTO, fd) == 0 && r.out.done < len(r.out.bytes) {
		}
		if r.out.errno == syscall.EAGAIN && r.isNonblocking.Load() {
			r.backlog = append(r.backlog, r.out.bytes[r.out.done:]...)
			r.out.done = len(r.out.bytes)
			r.out.errno = 0
		}
		return r.out.errno != syscall.EAGAIN
	}
	return r
}

func (t *socketIO) rawSyscall(trap, fd uintptr) syscall.Errno {
	rest := t.bytes[t.done:]
	for t.errno = syscall.EINTR; t.errno == syscall.EINTR; {
		var n uintptr
		n, _, t.errno = syscall.RawSyscall6(trap, fd, uintptr(unsafe.Pointer(&rest[0])), uintptr(len(rest)), syscall.MSG_NOSIGNAL, 0, 0)
		t.done += max(int(n), 0)
	}
	return t.errno
}

func (t *socketIO) readOrWrite(syscallName string, b []byte, poll func(func(uintptr) bool) error) (int, error) {
	if len(b) == 0 {
		return 0, nil
	}

	t.bytes = b
	t.done = 0
	t.errno = 0
	err := poll(t.step)
	t.bytes = nil

	if err == nil && t.errno != 0 {
		err = os.NewSyscallError(syscallName, t.errno)
	} else if err == nil && t.done == 0 {
		err = io.EOF
	}
	return t.done, err
}

func (r *rawConn) Read(b []byte) (int, error) { return r.in.readOrWrite("read", b, r.poll) }

// readOnReadiness implements nonblockingConn. All reads happen inside one call of RawConn.Read, because Go's poller would forget that bytes
// have arrived between two calls.
func (r *rawConn) readOnReadiness(read func() (isOver bool), expectsMore func() bool) error {
	socket := uintptr(0)
	isDrained := false
	r.poll = func(step func(uintptr) bool) error {
		if isDrained && !expectsMore() || !step(socket) {
			return syscall.EAGAIN // TLS stays usable after this error
		}
		isDrained = r.in.done < len(r.in.bytes)
		return nil
	}

	return r.socket.Read(func(fd uintptr) bool {
		socket = fd
		isDrained = false
		return read()
	})
}

func (r *rawConn) Write(b []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()

	backlog := r.backlog
	r.backlog = nil
	if _, err := r.out.readOrWrite("write", backlog, r.socket.Write); err != nil {
		return 0, err
	}
	if len(r.backlog) > 0 {
		r.backlog = append(r.backlog, b...)
		return len(b), nil
	}
	return r.out.readOrWrite("write", b, r.socket.Write)
}

// writeNonblocking implements nonblockingConn.
func (r *rawConn) writeNonblocking(through net.Conn, b []byte) (isWhole bool, err error) {
	r.isNonblocking.Store(true)
	_, err = through.Write(b)
	r.isNonblocking.Store(false)
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.backlog) == 0, err
}
