//go:build integration

package hostile

import (
	"crypto/tls"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"gamed/client"
	"gamed/internal/admin"
	"gamed/internal/part"
	"gamed/internal/testkit"
	"gamed/internal/testkit/slowlink"
	"gamed/internal/testkit/tier"
	"gamed/internal/wire"
)

// unreadViews joins as many rooms as a send queue has first steps for, and then keeps its socket alive.
var unreadViews = abuse{isDeaf: true, call: func(player, n int) []byte {
	if n < 8 {
		return callOf(n+1, fmt.Sprintf("vista:%d-%d", player, n), "join", part.NewMap())
	}
	return wire.AppendPing(nil, wire.AppendUint(nil, 1))
}}

// TestUnreadViews_HarmNobodyElse: hostile players from one address start transfers of several times the nodes' memory, and never read.
// Meanwhile slow clients must get their views on their first connection, and a show must be fair.
func TestUnreadViews_HarmNobodyElse(t *testing.T) {
	run := func(t *testing.T, mibs ...int) {
		v := newVault(t, "unused")
		nodes := startSmallCluster(t, v, mibs...)
		defer logMemory(t, nodes)

		var viewers sync.WaitGroup
		defer viewers.Wait()
		for i := range 2 { // with more, their own address would be a large one
			var hasBegun atomic.Bool
			o := client.Options{Token: v.mintToken(fmt.Sprint("slow-", i), ""), TLS: &tls.Config{InsecureSkipVerify: true},
				OnPush: func(client.Push) { hasBegun.Store(true) }, Dialer: slowlink.Dialer(50_000), DialTimeout: patience, CallTimeout: patience}
			c, err := client.Dial(t.Context(), []string{nodes[i%len(nodes)].Players}, o)
			testkit.Must(t, err)
			t.Cleanup(func() { _ = c.Close() })

			topic := findVistaOn(t, nodes[0], fmt.Sprint("honest-", i))
			viewers.Go(func() {
				began := time.Now()
				_, err := c.Join(t.Context(), topic) // it returns when the view is complete
				if connects := c.Stats().Connects; err != nil || connects != 1 {
					t.Errorf("%s: error %v after %v and %d connections, want the view with one", topic, err, time.Since(began), connects)
				}
			})
			testkit.Await(t, "the first part of the view", hasBegun.Load)
		}

		m := &mob{nodes: nodes, perSecond: 1}
		m.attack(t, v, 100, []abuse{unreadViews})
		testkit.Await(t, "the attack exhausts a node's memory budget", func() bool { return hasMetBudget(nodes) })
		playFairShow(t, v, nodes, 20, 2)
	}

	t.Run("one node", func(t *testing.T) { run(t, 256) })
	t.Run("a small node has rooms for the sockets of large ones", func(t *testing.T) {
		tier.Require(t, tier.Full)
		run(t, 256, 1024, 1024)
	})
}

// findVistaOn returns the topic of a room that a node owns.
func findVistaOn(t *testing.T, n *node, id string) (topic string) {
	testkit.Await(t, "a room on "+n.Node, func() bool {
		id += "x"
		at, err := admin.Locate.Call(t.Context(), n.Client(""), admin.LocateQuery{Key: "vista/" + id})
		return err == nil && at.Owner == n.Node
	})
	return "vista:" + id
}
