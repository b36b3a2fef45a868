//go:build integration

package conformance

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"gamed/client"
	"gamed/internal/loadtest/cluster"
	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
)

// waitingPlayer has joined a show that has not begun, and makes no calls.
type waitingPlayer struct {
	*client.Client

	mu                sync.Mutex
	noticed, returned time.Time // when it began to dial another node, and when it reconnected
}

func joinLobby(t *testing.T, name string, addrs []string, config *tls.Config) *waitingPlayer {
	t.Helper()
	p := &waitingPlayer{}
	record := func(at *time.Time) {
		p.mu.Lock()
		defer p.mu.Unlock()
		*at = time.Now()
	}

	dial := func(ctx context.Context, addr string) (net.Conn, error) {
		p.mu.Lock()
		if !p.noticed.After(p.returned) {
			p.noticed = time.Now()
		}
		p.mu.Unlock()
		return cluster.Dial(ctx, addr)
	}

	c, err := client.Dial(t.Context(), addrs, client.Options{Name: name, TLS: config,
		Dialer: dial, OnConnect: func(client.Connected) { record(&p.returned) }})
	testkit.Must(t, err)
	t.Cleanup(c.Abort)
	p.Client = c

	topic, err := c.Branch(t.Context(), "trivia:quiet..2")
	testkit.Must(t, err)
	_, err = c.Join(t.Context(), topic)
	testkit.Must(t, err)
	return p
}

// silenceNode freezes the node of the first player, and checks that its players resume elsewhere in time.
func silenceNode(t *testing.T, nodes *cluster.Nodes, players []*waitingPlayer) (node string) {
	t.Helper()
	node = players[0].Node()
	victims := slices.DeleteFunc(slices.Clone(players), func(p *waitingPlayer) bool { return p.Node() != node })
	frozen := time.Now()
	testkit.Must(t, nodes.Freeze(node))

	var noticed, returned time.Duration
	for _, p := range victims {
		testkit.Await(t, p.Player()+" to reconnect", func() bool {
			p.mu.Lock()
			defer p.mu.Unlock()
			noticed = max(noticed, p.noticed.Sub(frozen))
			returned = max(returned, p.returned.Sub(frozen))
			return p.returned.After(frozen)
		})
		if n := p.Stats().Sessions; n != 1 {
			t.Errorf("%s: Sessions = %d, want 1", p.Player(), n)
		}
	}

	t.Logf("%d players noticed the silence of %s within %v, and reconnected within %v", len(victims), node, noticed, returned)
	if noticed > 15*time.Second { // even on a busy machine, detection must be faster than the regular heartbeat
		t.Errorf("detecting the silent node took %v, want at most 15s", noticed)
	}
	tier.CheckTime(t, "detecting the silent node", noticed, 6*time.Second)
	tier.CheckTime(t, "reconnecting", returned, 9*time.Second)
	return node
}

// TestSilentNode freezes a node under idle players who are in play, also behind each proxy. Without a proxy a second node follows: by then
// the players have other sockets, and many have other owners.
func TestSilentNode(t *testing.T) {
	t.Parallel()
	for _, p := range append([]proxy{{program: "direct"}}, proxies...) {
		t.Run(p.program, func(t *testing.T) {
			options := cluster.NodesOptions{}
			if p.file != "" {
				options.Args = []string{"--proxy-networks", "127.0.0.0/8", "--advertise-players", "off"}
			}

			nodes := testkit.StartNodes(t, options)
			addrs := []string{nodes.Ports()["a"]} // the client discovers the other nodes
			var config *tls.Config
			if p.file != "" {
				addrs = []string{"wss://" + p.start(t, nodes)}
				config = &tls.Config{InsecureSkipVerify: true}
			}

			var players []*waitingPlayer
			for i := range 60 {
				players = append(players, joinLobby(t, fmt.Sprint("p", i), addrs, config))
			}

			node := silenceNode(t, nodes, players)
			testkit.Must(t, nodes.Thaw(node))
			if p.file == "" {
				testkit.Must(t, nodes.AwaitHealthy(t.Context(), time.Minute))
				testkit.Must(t, nodes.Thaw(silenceNode(t, nodes, players)))
			}
		})
	}
}
