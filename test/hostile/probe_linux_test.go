//go:build integration

package hostile

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"runtime"
	"syscall"
	"testing"
	"time"
	"unsafe"

	"gamed/internal/testkit"
	"gamed/internal/wire"
	"gamed/protocol"
)

// probe is a player who measures the server's response time. The measurement begins just before the call is written. It ends when the
// kernel puts the last byte of the reply into the player's socket. So it does not matter when the test's own process gets a processor
// and reads the reply.
type probe struct {
	*peer
	raw syscall.RawConn
	ref uint64
	buf [256]byte
	oob [64]byte
}

func newProbe(t testing.TB, n *node, name string) *probe {
	t.Helper()
	p, _ := mustLogin(t, n.Players, name, "")
	raw, err := p.stream.(*net.TCPConn).SyscallConn()
	if err != nil {
		t.Fatal(err)
	}

	if ctl := raw.Control(func(fd uintptr) {
		err = syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_TIMESTAMPNS, 1)
	}); ctl != nil || err != nil {
		t.Skipf("the kernel does not support receive timestamps: %v", err)
	}

	if p.r.Buffered() > 0 {
		t.Fatal("unexpected bytes after WELCOME")
	}

	me := &probe{peer: p, raw: raw}
	// the kernel needs a moment to enable timestamps
	if !testkit.Within(patience, func() bool { _, err = me.echo(); return !errors.Is(err, errNoTime) }) || err != nil {
		t.Fatal(err)
	}
	return me
}

var errNoTime = errors.New("the reply has no receive timestamp")

// echo calls echo and returns the response time. No other frame may come meanwhile.
func (p *probe) echo() (time.Duration, error) {
	p.ref++
	_ = p.SetDeadline(time.Now().Add(patience))
	call := wire.AppendCall(nil, p.ref, "echo:", "e", nil)
	began := time.Now()

	if _, err := p.Write(call); err != nil {
		return 0, err
	}

	for have := 0; ; {
		var n, oobn int
		var err error
		waited := p.raw.Read(func(fd uintptr) bool {
			n, oobn, _, _, err = syscall.Recvmsg(int(fd), p.buf[have:], p.oob[:], 0)
			return err != syscall.EAGAIN && err != syscall.EINTR
		})
		switch {
		case waited != nil:
			return 0, waited
		case err != nil:
			return 0, os.NewSyscallError("recvmsg", err)
		case n == 0:
			return 0, io.EOF
		}

		have += n
		if have < wire.LengthSize {
			continue
		}

		want := wire.LengthSize + int(binary.BigEndian.Uint32(p.buf[:]))
		if have < want && want <= len(p.buf) {
			continue
		}
		if r, ok := wire.ParseReply(p.buf[wire.LengthSize:have]); !ok || have != want ||
			r.Ref != p.ref || r.Status != protocol.CodeOK {
			return 0, fmt.Errorf("echo response = % x, want exactly one ok reply", p.buf[:have])
		}

		at, err := stamp(p.oob[:oobn])
		return at.Sub(began.Round(0)), err // compare wall-clock times, because the kernel reports those
	}
}

// stamp returns the time at which the kernel received the data of these control messages.
func stamp(oob []byte) (time.Time, error) {
	all, err := syscall.ParseSocketControlMessage(oob)
	if err != nil {
		return time.Time{}, os.NewSyscallError("parse control message", err)
	}
	for _, m := range all {
		if m.Header.Level == syscall.SOL_SOCKET && m.Header.Type == syscall.SO_TIMESTAMPNS && len(m.Data) >= 16 {
			return time.Unix(int64(binary.NativeEndian.Uint64(m.Data)), int64(binary.NativeEndian.Uint64(m.Data[8:]))), nil
		}
	}
	return time.Time{}, errNoTime
}

// first runs f with real-time priority (SCHED_RR). The processes that f starts inherit it: the kernel runs them before all normal
// processes. The error says why that is not possible.
func first(f func()) error {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()

	schedule := func(policy, priority int32) error {
		_, _, errno := syscall.RawSyscall(syscall.SYS_SCHED_SETSCHEDULER, 0, uintptr(policy), uintptr(unsafe.Pointer(&priority)))
		if errno != 0 {
			return os.NewSyscallError("sched_setscheduler", errno)
		}
		return nil
	}

	const other, rr = 0, 2
	err := schedule(rr, 1)
	f()
	if err == nil {
		err = schedule(other, 0)
	}
	return err
}
