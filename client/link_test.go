package client

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"gamed/internal/testkit/tier"
)

var errWriteFailed = errors.New("planned write failure")

// unwritableConn is a pipe whose writes fail on demand. Like a socket, it returns net.ErrClosed after Close.
type unwritableConn struct {
	net.Conn
	isBroken *atomic.Bool
}

func (c unwritableConn) Write(b []byte) (int, error) {
	if c.isBroken.Load() {
		return 0, errWriteFailed
	}
	return c.Conn.Write(b)
}

func (c unwritableConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if err != nil && c.isBroken.Load() {
		return n, net.ErrClosed
	}
	return n, err
}

func TestOnDisconnect_ReportsWriteError(t *testing.T) {
	tier.InFakeTime(t, func(t *testing.T) {
		s, dialPipe := servePipe(t)
		var isBroken atomic.Bool
		dialer := func(ctx context.Context, addr string) (net.Conn, error) {
			conn, err := dialPipe(ctx, addr)
			return unwritableConn{Conn: conn, isBroken: &isBroken}, err
		}

		causes := make(chan error, 1)
		got := dial(t, Options{Dialer: dialer, OnDisconnect: func(err error) { causes <- err }}, s.addr)
		s.accept().welcome("s1", false)
		c := <-got
		defer c.Close()
		synctest.Wait()

		isBroken.Store(true)
		c.Start(t.Context(), "echo:", "hello", nil)
		if err := <-causes; !errors.Is(err, errWriteFailed) {
			t.Errorf("OnDisconnect got %v, want the write's error", err)
		}
	})
}
