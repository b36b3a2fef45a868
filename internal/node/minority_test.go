//go:build integration

package node

import (
	"testing"

	"gamed/internal/config"
	"gamed/internal/wire"
	"gamed/protocol"
)

// The minority acknowledges nothing, is not ready and disconnects its players. After the network partition has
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
			t.Fatalf("waiting for GOAWAY: %v", err)
		}
		if g, ok := wire.ParseGoaway(body); ok {
			closed = true
			if g.Code != protocol.CodeUnavailable || g.RetryMS < 0 {
				t.Fatalf("GOAWAY = %+v, want unavailable with a retry delay", g)
			}
		}
	}

	if ok, why := nodes[0].Ready(); ok {
		t.Fatalf("Ready = true (%v) in the minority, want false", why)
	}

	apart(t, rest)
	e := depositor(t, name, nodes[1])
	e.more(2)
	if got := balance(t, name, nodes[1]); got != 5 {
		t.Fatalf("balance in the majority = %d, want 5", got)
	}

	cut(false, one, rest)
	whole(t, nodes)
	if got := balance(t, name, nodes[0]); got != 5 {
		t.Fatalf("balance after healing = %d, want 5\n%s", got, dumpKey(playerKey(name), nodes))
	}
}
