//go:build integration

package conformance

import (
	"context"
	"io"
	"net"
	"sync/atomic"
	"testing"

	"gamed/internal/testkit/tier"
)

// relay is a proxy between the players and one node. It lets a test break connections at the worst moment: the node has executed a
// command, and the reply is lost.
type relay struct {
	net.Listener
	dial func(ctx context.Context) (net.Conn, error) // connects to the node
	bad  *atomic.Bool                                // while it is set, replies are dropped at random
	cuts *atomic.Int64                               // counts the connections that were closed with a dropped reply
}

// lossEach is the average number of reads from a node until one is lost together with its connection.
const lossEach = 25

// relayReads counts the reads of all relays, so that they do not all lose the same one.
var relayReads atomic.Int64

func newRelay(t *testing.T, bad *atomic.Bool, cuts *atomic.Int64, dial func(ctx context.Context) (net.Conn, error)) *relay {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}

	r := &relay{Listener: l, dial: dial, bad: bad, cuts: cuts}
	go func() {
		for {
			player, err := l.Accept()
			if err != nil {
				return
			}
			go r.carry(t.Context(), player.(*net.TCPConn))
		}
	}()

	t.Cleanup(func() { l.Close() })
	return r
}

// carry copies data in both directions until one side closes. The player then sees a reset, as from a killed node.
func (r *relay) carry(ctx context.Context, player *net.TCPConn) {
	defer player.Close()

	_ = player.SetLinger(0)
	node, err := r.dial(ctx)
	if err != nil {
		return
	}
	defer node.Close()

	go func() {
		_, _ = io.Copy(node, player)
		node.Close()
	}()
	for buf := make([]byte, 64<<10); ; {
		n, err := node.Read(buf)
		if err != nil {
			return
		}
		if r.bad.Load() && tier.Draw(lossEach, relayReads.Add(1)) == 0 {
			r.cuts.Add(1)
			return
		}
		if _, err := player.Write(buf[:n]); err != nil {
			return
		}
	}
}
