//go:build !race

package actor

import (
	"os"
	"sync/atomic"
	"syscall"
	"unsafe"
)

// PollWaker wakes a goroutine through Go's network poller. A send on a channel would wake a second thread to run that goroutine, which
// costs a quiet node more than handling the message. With a PollWaker, the sender's own thread runs the goroutine as soon as the sender
// blocks.
type PollWaker struct {
	*os.File
	raw        syscall.RawConn
	isWoken    atomic.Bool
	takeWakeUp func(uintptr) bool // made once, because a closure allocates
}

// NewPollWaker returns nil if the system cannot create an eventfd.
func NewPollWaker() *PollWaker {
	fd, _, errno := syscall.RawSyscall(syscall.SYS_EVENTFD2, 0, syscall.O_NONBLOCK|syscall.O_CLOEXEC, 0)
	if errno != 0 {
		return nil
	}
	w := &PollWaker{File: os.NewFile(fd, "bell")}
	w.raw, _ = w.SyscallConn() // fails only for a nil file
	w.takeWakeUp = func(uintptr) bool { return w.isWoken.Swap(false) }
	return w
}

// wait returns when wake was called, or the read deadline has passed. The poller reports each write, so the eventfd is never read.
func (w *PollWaker) wait() { _ = w.raw.Read(w.takeWakeUp) }

func (w *PollWaker) wake() {
	w.isWoken.Store(true)
	_ = w.raw.Control(func(fd uintptr) { // fails when the file is closed: then nobody waits
		one := uint64(1)
		_, _, _ = syscall.RawSyscall(syscall.SYS_WRITE, fd, uintptr(unsafe.Pointer(&one)), unsafe.Sizeof(one))
	})
}
