//go:build integration

package node

import (
	"testing"

	"gamed/internal/config"
	"gamed/protocol"
)

// TestQuorum_MinorityStops: the smaller side acknowledges nothing, is not ready and sends its players away. After the split has
// healed, it serves again.
func TestQuorum_MinorityStops(t *testing.T) {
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
