package scenario

import (
	"cmp"
	"context"
	"net"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/spf13/pflag"

	"gamed/client"
	"gamed/loadtest/report"
)

// SlowClients is a chat in which further members read almost nothing. The others must not notice them.
func SlowClients() Scenario {
	members := 20
	slow := 5
	return Scenario{
		Name: "slow-clients", Short: "A chat beside members who do not read: nobody else may notice them", Players: 100, Stages: "15s:200",
		Flags: func(f *pflag.FlagSet) {
			f.IntVar(&members, "members", members, "members of each room who read")
			f.IntVar(&slow, "slow", slow, "further members of each room who read one byte a second")
		},
		Play: func(ctx context.Context, s Site) (*report.Report, error) {
			s.Load.Payload = cmp.Or(s.Load.Payload, 1000) // short words would fit into the buffers of the network, and nobody would be slow
			return PlayChat(ctx, s, members, slow)
		},
	}
}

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
func (p *party) drowse(i int, room string) work {
	v := p.newVisitor(len(p.talkers)+i, "sleeper-"+p.run+"-"+strconv.Itoa(i), "")
	return func(ctx context.Context, stop <-chan struct{}) {
		var slow atomic.Bool
		o := v.options()
		o.OnDisconnect = func(error) { p.slowClosed.Add(1) }
		o.OnConnect = func(client.Connected) { slow.Store(true) } // the client is slow again after each reconnect

		dial := o.Dialer
		o.Dialer = func(ctx context.Context, addr string) (net.Conn, error) {
			slow.Store(false)
			conn, err := dial(ctx, addr)
			if err != nil {
				return nil, err
			}
			return &slowReader{Conn: conn, slow: &slow, gone: stop}, nil
		}

		if v.login(ctx, o) != nil {
			return
		}

		_ = v.Cast(room, "join", nil) // it does not wait for the answer, which would take minutes at its speed
		<-stop
		v.Abort()
	}
}
