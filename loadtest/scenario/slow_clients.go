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

// newSlowReaderTask returns the task of a member who joins a room and then reads almost nothing. The server must close its connection
// before much waits for it.
func (s *chatScenario) newSlowReaderTask(index int, room string) playerTask {
	v := s.newPlayer(len(s.talkers)+index, "sleeper-"+s.runID+"-"+strconv.Itoa(index), "")
	return func(ctx context.Context, stop <-chan struct{}) {
		var slow atomic.Bool
		o := v.clientOptions()
		o.OnDisconnect = func(error) { s.slowClosed.Add(1) }
		o.OnConnect = func(client.Connected) { slow.Store(true) } // the client is slow again after each reconnect

		dial := o.Dialer
		o.Dialer = func(ctx context.Context, addr string) (net.Conn, error) {
			slow.Store(false)
			conn, err := dial(ctx, addr)
			if err != nil {
				return nil, err
			}
			return &slowReader{Conn: conn, isSlow: &slow, stop: stop}, nil
		}

		if v.login(ctx, o) != nil {
			return
		}

		_ = v.Cast(room, "join", nil) // it does not wait for the answer, which would take minutes at its speed
		<-stop
		v.Abort()
	}
}
