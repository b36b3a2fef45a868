package persist

import (
	"testing"
	"time"

	"gamed/internal/shard"
)

// Only one side of a split may take larger terms, or the files' order would be a matter of chance again.
func TestTermsRiseAboveThoseOfASilentNode(t *testing.T) {
	all := []shard.NodeID{{Name: "a"}, {Name: "b"}, {Name: "c"}}
	b, c := shard.Missing{ID: all[1]}, shard.Missing{ID: all[2]}
	table := func(nodes int, missing ...shard.Missing) *shard.Table {
		return &shard.Table{Term: 7, Nodes: all[:nodes], Missing: missing}
	}
	dead := shard.Missing{ID: c.ID, Dead: true}
	for name, x := range map[string]struct {
		first, then *shard.Table
		rises       bool
	}{
		"a majority":                   {table(2, c), table(2, c), true},
		"a minority that learns late":  {table(2, c), table(1, b, c), false},
		"a minority that sees a death": {table(1, b, c), table(1, b, dead), false},
		"a tie":                        {table(1, c), table(1, c), false},
		"a tie, then the node dies":    {table(1, c), table(1, dead), true},
		"a tie, then forget":           {table(1, c), table(1), true},
		"the node is back":             {table(2, c), table(3), false},
		"a crash":                      {table(2, dead), table(2, dead), false},
	} {
		k, now := &Keeper{silent: map[shard.NodeID]silence{}}, time.Now()
		k.outrankSilent(x.first, now)
		k.outrankSilent(x.then, now.Add(splitWait))
		if rises := k.Floor() > x.then.Term; rises != x.rises {
			t.Errorf("%s: terms must exceed %d", name, k.Floor())
		}
	}
}
