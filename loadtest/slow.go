package loadtest

import (
	"context"
	"net"
	"strconv"
	"sync/atomic"
	"time"

	"gamed/client"
)

// slowReader is the connection of a client that stops reading: from a certain moment it takes one byte a second.
type slowReader struct {
	net.Conn
	slow *atomic.Bool
	gone <-chan struct{}
}

// Read returns one byte a second. It ends when the test ends.
func (s *slowReader) Read(p []byte) (int, error) {
	if !s.slow.Load() {
		return s.Conn.Read(p)
	}
	select {
	case <-time.After(time.Second):
		return s.Conn.Read(p[:1])
	case <-s.gone:
		return 0, net.ErrClosed
	}
}

// drowse returns the work of a member who joins a room and then reads almost nothing. The server must close its connection before much
// waits for it.
func (c *party) drowse(i int) work {
	who := c.load.identify(len(c.talkers)+i, "sleeper-"+c.run+"-"+strconv.Itoa(i), "")
	room := c.talkers[i%c.o.Rooms].rec.Room
	return func(ctx context.Context, stop <-chan struct{}) {
		var slow atomic.Bool
		o := c.options(who, c.newLine())
		o.OnDisconnect = func(error) { c.slowClosed.Add(1) }
		o.OnConnect = func(client.Connected) { slow.Store(true) } // the client is slow again after each reconnect
		dial := o.Dialer
		o.Dialer = func(ctx context.Context, addr string) (net.Conn, error) {
			slow.Store(false)
			conn, err := dial(ctx, addr)
			if err != nil {
				return nil, err
			}
			return &slowReader{conn, &slow, stop}, nil
		}
		one, err := client.Dial(ctx, mixed(c.random(1<<34|uint64(i)), c.addrs), o)
		if err != nil {
			return
		}
		_ = one.Cast(room, "join", nil) // it does not wait for the answer, which would take minutes at its speed
		<-stop
		one.Abort()
	}
}
