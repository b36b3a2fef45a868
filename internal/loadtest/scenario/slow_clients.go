package scenario

import (
	"cmp"
	"context"
	"net"
	"sync/atomic"
	"time"

	"github.com/spf13/pflag"

	"gamed/client"
	"gamed/internal/loadtest/command"
	"gamed/internal/loadtest/report"
	"gamed/loadtest"
)

// SlowClients is a chat in which further members read almost nothing. The others must not notice them.
func SlowClients() command.Scenario {
	members := 20
	slow := 5
	return command.Scenario{
		Name: "slow-clients", Short: "A chat with slow consumers: the other members must not be affected", Players: 100, Stages: "15s:200",
		ToleratesErrors: true,
		Flags: func(f *pflag.FlagSet) {
			f.IntVar(&members, "members", members, "members of each room who read")
			f.IntVar(&slow, "slow", slow, "further members of each room who read one byte a second")
		},
		Play: func(ctx context.Context, s Site) (*report.Report, error) {
			s.Load.Payload = cmp.Or(s.Load.Payload, 1000) // short messages would fit into the buffers of the network, and nobody would be slow
			return PlayChat(ctx, s, members, slow)
		},
	}
}

// slowReader is the connection of a client that stops reading: from a certain moment it takes one byte a second.
type slowReader struct {
	net.Conn
	isSlow *atomic.Bool
	stop   <-chan struct{}
}

// Read returns one byte a second. It ends when the test ends.
func (s *slowReader) Read(p []byte) (int, error) {
	if !s.isSlow.Load() {
		return s.Conn.Read(p)
	}
	select {
	case <-time.After(time.Second):
		return s.Conn.Read(p[:1])
	case <-s.stop:
		return 0, net.ErrClosed
	}
}

// playSlowReader plays a member who joins a room and then reads almost nothing. The server must close its connection before much data is
// queued for it.
func (s *chatScenario) playSlowReader(ctx context.Context, p *loadtest.Player, room string) error {
	var slow atomic.Bool
	stop := make(chan struct{})
	err := p.Login(ctx, client.Options{
		OnDisconnect: func(error) { s.slowClosed.Add(1) },
		OnConnect:    func(client.Connected) { slow.Store(true) }, // the client is slow again after each reconnect
		Dialer: func(ctx context.Context, addr string) (net.Conn, error) {
			slow.Store(false)
			conn, err := p.Dial(ctx, addr)
			if err != nil {
				return nil, err
			}
			return &slowReader{Conn: conn, isSlow: &slow, stop: stop}, nil
		},
	})
	if err != nil {
		return err
	}

	_ = p.Client().Cast(room, "join", nil) // a reply would take minutes at its speed
	for range p.Turns(ctx) {               // it says nothing
	}

	close(stop)
	p.Client().Abort()
	return nil
}
