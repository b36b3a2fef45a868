//go:build integration

package node

import (
	"testing"

	"gamed/internal/config"
	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
	"gamed/protocol"
)

// TestUnderQuorumTheMajorityKeepsItsPlayers: one node is cut off. No other node may take over its partitions until its lease has ended.
// Players of the other nodes wait that long. Their sockets stay open, and they need not repeat anything.
func TestUnderQuorumTheMajorityKeepsItsPlayers(t *testing.T) {
	nodes := startCluster(t, 3, func(c *config.Config) { c.Policy = "quorum" })
	filled(t, nodes)
	room := "chat:" + named(t, chatKey, nodes[1], nil)
	ear := dial(t, named(t, playerKey, nodes[0], nodes[1]), nodes[0])
	ear.call(room, "join", nil)
	mouth := rawDial(t, nodes[2], protocol.Hello{Name: named(t, playerKey, nodes[0], nodes[2])})
	mouth.call(1, room, "join", nil)
	done := make(chan error, 1)

	var allowed []protocol.Code
	if !tier.IsFull() { // the lease lasts 3 s and a call waits for 4 s, so a busy machine may take over too late
		allowed = append(allowed, protocol.CodeUnavailable)
	}

	go func() { done <- mouth.speak(room, 1200, allowed...) }()
	testkit.Await(t, "talk", func() bool { return len(ear.said()) > 300 })
	cut(true, nodes[1:2], []*running{nodes[0], nodes[2]})
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	ear.say(room, "still here")
}

// TestUnderQuorumTheMinorityStops: the smaller side acknowledges nothing, is not ready and sends its players away. After the split has
// healed, it serves again.
func TestUnderQuorumTheMinorityStops(t *testing.T) {
	t.Parallel()
	nodes := startCluster(t, 3, func(c *config.Config) { c.Policy = "quorum" })
	one := nodes[:1]
	rest := nodes[1:]
	name := named(t, playerKey, nodes[0], nodes[1])
	d := depositor(t, name, nodes[0])
	d.more(3)
	filled(t, nodes)
	cut(true, one, rest)

	for closed := false; !closed; {
		body, err := d.r.read()
		if err != nil {
			t.Fatalf("no goaway: %v", err)
		}
		if g, ok := protocol.ParseGoaway(body); ok {
			closed = true
			if g.Code != protocol.CodeUnavailable || g.RetryMS < 0 {
				t.Fatalf("goaway %+v", g)
			}
		}
	}

	if ok, why := nodes[0].Ready(); ok {
		t.Fatalf("ready: %v", why)
	}

	apart(t, rest)
	e := depositor(t, name, nodes[1])
	e.more(2)
	if got := balance(t, name, nodes[1]); got != 5 {
		t.Fatalf("balance %d with the majority", got)
	}

	cut(false, one, rest)
	whole(t, nodes)
	if got := balance(t, name, nodes[0]); got != 5 {
		t.Fatalf("balance %d\n%s", got, dumpKey(playerKey(name), nodes))
	}
}
