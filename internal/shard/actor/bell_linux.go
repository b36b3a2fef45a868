//go:build !race

package actor

import (
	"os"
	"sync/atomic"
	"syscall"
	"unsafe"
)

// Bell wakes a goroutine through Go's network poller. A channel would wake a second thread for it, which costs a quiet node more than the
// message. With a bell, the thread of the sender finds the goroutine as soon as the sender waits.
type Bell struct {
	*os.File
	raw    syscall.RawConn
	isRung atomic.Bool
	heard  func(uintptr) bool // made once, because a closure allocates
}

// NewBell returns nil if the system has no bell to give.
func NewBell() *Bell {
	fd, _, errno := syscall.RawSyscall(syscall.SYS_EVENTFD2, 0, syscall.O_NONBLOCK|syscall.O_CLOEXEC, 0)
	if errno != 0 {
		return nil
	}
	b := &Bell{File: os.NewFile(fd, "bell")}
	b.raw, _ = b.SyscallConn() // fails only for a nil file
	b.heard = func(uintptr) bool { return b.isRung.Swap(false) }
	return b
}

// wait returns when the bell has rung, or its read deadline has passed. The poller reports each write, so the eventfd is never read.
func (b *Bell) wait() { _ = b.raw.Read(b.heard) }

func (b *Bell) ring() {
	b.isRung.Store(true)
	_ = b.raw.Control(func(fd uintptr) { // fails when the bell is closed: then nobody waits
		one := uint64(1)
		_, _, _ = syscall.RawSyscall(syscall.SYS_WRITE, fd, uintptr(unsafe.Pointer(&one)), unsafe.Sizeof(one))
	})
}
