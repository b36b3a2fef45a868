package netlab

import (
	"context"
	"fmt"
	"net"
	"os"
	"runtime"
	"sync"

	"golang.org/x/sys/unix"
)

// dialInNamespace connects from the network namespace in the given file. A socket belongs to the namespace of the thread that creates it.
// So the goroutine keeps a thread for itself until the thread is back in its own namespace. If the thread cannot go back, it ends with the
// goroutine.
func dialInNamespace(ctx context.Context, file, address string) (conn net.Conn, err error) {
	var dialing sync.WaitGroup
	dialing.Go(func() {
		runtime.LockOSThread()
		var isThreadRestored bool
		if conn, isThreadRestored, err = switchNamespaceAndDial(ctx, file, address); isThreadRestored {
			runtime.UnlockOSThread()
		}
	})
	dialing.Wait() // cannot block for ever: Dial ends by ctx
	return conn, err
}

func switchNamespaceAndDial(ctx context.Context, file, address string) (conn net.Conn, isThreadRestored bool, err error) {
	original, err := os.Open("/proc/thread-self/ns/net")
	if err != nil {
		return nil, true, err
	}
	defer original.Close()

	target, err := os.Open(file)
	if err != nil {
		return nil, true, err
	}
	defer target.Close()

	if err := unix.Setns(int(target.Fd()), unix.CLONE_NEWNET); err != nil {
		return nil, true, fmt.Errorf("enter %s: %w", file, err)
	}

	conn, err = (&net.Dialer{KeepAlive: -1}).DialContext(ctx, "tcp4", address)
	return conn, unix.Setns(int(original.Fd()), unix.CLONE_NEWNET) == nil, err
}
