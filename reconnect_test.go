//go:build integration

package gamed_test

import (
	"context"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"gamed"
	"gamed/client"
	"gamed/game"
	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
)

// All members of a room lose their sockets at once, and the room needs a long time for their resumes. If a login gave up meanwhile, the
// room would still execute its resume, and the next login would queue behind that. From a certain length on, such a queue only grows.
func TestReconnectStorm_ResumesEachMemberOnce(t *testing.T) {
	t.Parallel()
	const topic, members = "hall:a", 500
	queueTime := tier.Pick(45*time.Second, 45*time.Second, 100*time.Second)

	type hall struct{}
	var replays atomic.Int64
	slowGame := game.Game{Name: "hall", Room: game.RoomOf(
		game.On("say", func(_ *hall, c *game.RoomContext, _ game.None) (game.None, error) {
			c.Broadcast("said", 1)
			return game.None{}, nil
		}),
		game.OnReplay("said", func(_ hall, _ *game.RoomContext, old int, _ bool) int {
			replays.Add(1)
			time.Sleep(queueTime / members) // stands for the resumes of a few hundred members
			return old
		}))}
	addrs := []string{start(t, gamed.Options{Games: []game.Game{slowGame}}).Players}

	join := func(opt client.Options) *client.Client {
		c, err := client.Dial(t.Context(), addrs, opt)
		testkit.Must(t, err)
		t.Cleanup(c.Abort)
		_, err = c.Join(t.Context(), topic)
		testkit.Must(t, err)
		return c
	}

	var network breakableNetwork
	var heard, disconnects atomic.Int64
	var loginError atomic.Pointer[error]
	speaker := join(client.Options{Name: "speaker"})
	for i := range members {
		join(client.Options{Name: fmt.Sprint("member", i), Dialer: network.dial,
			OnDisconnect: func(error) { disconnects.Add(1) },
			OnError:      func(err error) { loginError.Store(&err) },
			OnPush: func(p client.Push) {
				if p.Event == "said" {
					heard.Add(1)
				}
			}})
	}

	network.breakDuring(func() {
		testkit.Await(t, "all members have lost their sockets", func() bool { return disconnects.Load() == members })
		_, err := speaker.Call(t.Context(), topic, "say", nil)
		testkit.Must(t, err)
	})

	testkit.Within(queueTime+testkit.Timeout, func() bool { return heard.Load() == members || loginError.Load() != nil })
	if err := loginError.Load(); err != nil {
		t.Fatalf("a login failed after %d members were back: %v", heard.Load(), *err)
	}
	if heard.Load() != members || replays.Load() != members {
		t.Errorf("%d members got the push from %d replays, want %d of each", heard.Load(), replays.Load(), members)
	}
}

// breakableNetwork dials the sockets of many clients.
type breakableNetwork struct {
	mu    sync.Mutex
	conns []net.Conn
}

func (n *breakableNetwork) dial(_ context.Context, addr string) (net.Conn, error) {
	n.mu.Lock()
	defer n.mu.Unlock()

	conn, err := net.Dial("tcp", addr)
	if err == nil {
		n.conns = append(n.conns, conn)
	}
	return conn, err
}

// breakDuring closes all sockets, and makes new dials wait until f has returned.
func (n *breakableNetwork) breakDuring(f func()) {
	n.mu.Lock()
	defer n.mu.Unlock()

	for _, conn := range n.conns {
		_ = conn.Close() // it cannot be closed already
	}
	n.conns = nil
	f()
}
