// Package slowlink dials connections that read slowly, as a phone on a bad network does.
package slowlink

import (
	"context"
	"net"
	"time"
)

// Dialer returns a dialer for the Go client. Its sockets have a small buffer, which stands for the queue of a slow link.
func Dialer(bytesPerSecond int) func(ctx context.Context, addr string) (net.Conn, error) {
	return func(ctx context.Context, addr string) (net.Conn, error) {
		dialer := net.Dialer{Control: shrinkReadBuffer}
		conn, err := dialer.DialContext(ctx, "tcp", addr)
		if err != nil {
			return nil, err
		}
		return &throttled{Conn: conn, perByte: time.Second / time.Duration(bytesPerSecond)}, nil
	}
}

type throttled struct {
	net.Conn
	perByte time.Duration
	due     time.Time
}

func (c *throttled) Read(b []byte) (int, error) {
	const jitter = 20 * time.Millisecond
	n, err := c.Conn.Read(b[:min(len(b), 1000)])
	if earliest := time.Now().Add(-jitter); c.due.Before(earliest) {
		c.due = earliest
	}
	c.due = c.due.Add(time.Duration(n) * c.perByte)
	time.Sleep(time.Until(c.due))
	return n, err
}
