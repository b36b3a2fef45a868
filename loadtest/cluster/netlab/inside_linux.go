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

// dialInside connects from the network namespace in the given file. A socket belongs to the namespace of the thread that creates it. So
// the goroutine keeps a thread for itself until the thread is back in its own namespace. If the thread cannot go back, it ends with the
// goroutine.
func dialInside(ctx context.Context, file, address string) (conn net.Conn, err error) {
	var dialing sync.WaitGroup
	dialing.Go(func() {
		runtime.LockOSThread()
		var isHome bool
		if conn, isHome, err = dialFrom(ctx, file, address); isHome {
			runtime.UnlockOSThread()
		}
	})
	dialing.Wait() // cannot block for ever: Dial ends by ctx
	return conn, err
}

func dialFrom(ctx context.Context, file, address string) (conn net.Conn, home bool, err error) {
	back, err := os.Open("/proc/thread-self/ns/net")
	if err != nil {
		return nil, true, err
	}
	defer back.Close()

	there, err := os.Open(file)
	if err != nil {
		return nil, true, err
	}
	defer there.Close()

	if err := unix.Setns(int(there.Fd()), unix.CLONE_NEWNET); err != nil {
		return nil, true, fmt.Errorf("enter %s: %w", file, err)
	}

	conn, err = (&net.Dialer{KeepAlive: -1}).DialContext(ctx, "tcp4", address)
	return conn, unix.Setns(int(back.Fd()), unix.CLONE_NEWNET) == nil, err
}
