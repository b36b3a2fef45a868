//go:build integration

package hostile

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"gamed/client"
	"gamed/game"
	"gamed/internal/base/timing"
	"gamed/internal/part"
	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
)

// smallAbuses take little memory for each socket, and much for all sockets of an address.
var smallAbuses = []abuse{
	{name: "joins are cached", call: repeatJoin},
	{name: "more joins are cached", call: repeatJoin},
	{name: "rejections are cached", call: func(_, n int) []byte { return callOf(n+1, "bank:", strings.Repeat("\x01", 32), part.NewMap()) }},
	unopenedShows,
}

var unopenedShows = abuse{name: "unopened shows are joined", call: func(player, n int) []byte {
	return callOf(0, fmt.Sprintf("trivia:%d-%050d", player, n%100), "join", part.NewMap())
}}

// chatters is the number of neighbours who use the same chat room, if their abuse needs one.
const chatters = 128

func repeatJoin(player, n int) []byte {
	return callOf(n+1, fmt.Sprint("chat:r", player/chatters), "join", part.NewMap())
}

// TestOneAddress_TakesNoNode: an address opens all the sockets that three nodes allow it by default, and fills their sessions. Beside it,
// others must load a prepared show and play a fair one. Then all nodes are killed, and must start again with less memory than
// the sessions had. The ci tier has a quarter of the sockets on smaller nodes, and only loads the show.
func TestOneAddress_TakesNoNode(t *testing.T) {
	t.Run("one address", func(t *testing.T) { playFullAddress(t, 1, smallAbuses...) })
	t.Run("twenty share the sockets", func(t *testing.T) {
		tier.Require(t, tier.Full)
		playFullAddress(t, 20, smallAbuses...)
	})
	t.Run("twenty grow alike", func(t *testing.T) {
		tier.Require(t, tier.Full)
		playFullAddress(t, 20, unopenedShows)
	})
}

// awaitRefusals waits until the nodes have rejected this many calls and logins to save memory. It fails at once if one is killed.
func awaitRefusals(t *testing.T, nodes []*node, want int) {
	t.Helper()
	isReached := testkit.Within(10*patience, func() bool {
		refusals := 0.0
		for _, n := range nodes {
			if !n.IsAlive() {
				t.Fatalf("%s was killed", n.Node)
			}
			refusals += n.metric("gamed_node_memory_refusals_total")
		}
		return refusals >= float64(want) || !sleep(t.Context(), time.Second/4)
	})
	if !isReached {
		t.Fatalf("the nodes have rejected fewer than %d calls and logins", want)
	}
}

func playFullAddress(t *testing.T, addresses int, kinds ...abuse) {
	const prepared = "trivia:prepared"
	sockets, mib := tier.Pick(750, 750, 3000), tier.Pick(96, 96, 256)
	v, dir := newVault(t, "unused"), t.TempDir()
	nodes := startSmallClusterIn(t, v, dir, mib, mib, mib)
	call := func(t *testing.T, player, role, topic, event string, payload any) *part.Fields {
		t.Helper()
		c, err := client.Dial(t.Context(), []string{nodes[1].Players}, client.Options{Token: v.mintToken(player, role), DialTimeout: patience})
		testkit.Must(t, err)
		defer c.Close()
		reply, err := c.Call(t.Context(), topic, event, game.Encode(payload))
		testkit.Must(t, err)
		return new(reply.Fields())
	}

	question := map[string]any{"text": strings.Repeat("Which? ", 30), "choices": []string{"this", "that"}, "answer": 0, "seconds": 20}
	call(t, "planner", "host", prepared, "open", map[string]any{"questions": slices.Repeat([]any{question}, 100), "prize": 0, "pages": true})

	t.Run("attack", func(t *testing.T) {
		defer logMemory(t, nodes)
		m := &mob{nodes: nodes, perSecond: tier.Pick(10, 10, 3), addresses: addresses} // the nodes share this machine's processors
		m.attack(t, v, sockets, kinds)
		awaitRefusals(t, nodes, tier.Pick(10, 10, 100)*sockets) // memory may go on growing long after the first ones
		t.Logf("the mob of %d has logged in %d times", sockets, m.logins.Load())

		// The test is about memory. On a busy machine, the mob's full rate would overload the workers, which then shed the joins of the show.
		m.isSlow.Store(true)
		if addresses == 1 { // twenty may close the logins, and only a role loads a large room above 70 %
			call(t, "fan", "", prepared, "join", game.None{})
		}
		if addresses == 1 && tier.IsFull() { // in the ci tier, TestHostilePlayers_CrashNoNode plays this show beside a smaller mob
			playFairShow(t, v, nodes, 20, 2)
		}
	})

	for _, n := range nodes {
		n.mustLive()
		n.mayEnd = true
	}
	for _, n := range nodes {
		testkit.Must(t, n.Kill())
	}
	mib = tier.Pick(64, 64, 128)
	nodes = startSmallClusterIn(t, v, dir, mib, mib, mib)
	defer logMemory(t, nodes)
	hasPostponed := func(n *node) bool {
		return !n.IsAlive() || strings.Contains(n.Log(), "stay in the store until they are needed")
	}
	testkit.Await(t, "a node has postponed sessions", func() bool { return slices.ContainsFunc(nodes, hasPostponed) })
	call(t, "planner", "host", prepared, "start", game.None{})
	call(t, "latecomer", "", "bank:", "balance", game.None{})

	if !tier.IsFull() { // the sessions last for three minutes
		return
	}
	for room := range sockets / chatters {
		topic := fmt.Sprint("chat:r", room)
		isEmpty := func() bool {
			return call(t, "visitor", "", topic, "join", game.None{}).Int("count") == 1 || !sleep(t.Context(), time.Second)
		}
		if !testkit.Within(timing.DisplacedGrace+10*patience, isEmpty) {
			t.Fatalf("%s still has members whose sessions should have ended", topic)
		}
	}
}
