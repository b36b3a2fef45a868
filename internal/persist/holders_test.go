package persist

import (
	"context"
	"testing"

	"gamed/internal/shard"
	"gamed/internal/store"
)

func TestAShorterListCountsWhenTheFollowersHaveIt(t *testing.T) {
	self, gone, filling := shard.NodeID{Name: "a"}, shard.NodeID{Name: "b"}, shard.NodeID{Name: "c"}
	for _, then := range []string{"has the list", "has left"} {
		broken := filling
		ask := func(_ context.Context, to shard.NodeID, _, _ string, _ any) error {
			if to == broken {
				return store.ErrUnavailable
			}
			return nil
		}
		f := &files{k: &Keeper{n: Node{Router: shard.NewRouter(self, nil, nil), Ask: ask}}, nodes: []shard.NodeID{self, filling}}
		t.Cleanup(f.k.n.Router.Close)
		o := &owned{phase: open, term: 5, followers: []shard.NodeID{filling}, listed: []shard.NodeID{self, gone}}
		f.owned[0] = o
		if f.publish(t.Context()); !o.writesTo(gone) {
			t.Error("changes count as saved without a holder that the follower's list still names")
		}
		if broken = gone; then == "has left" {
			f.nodes, o.followers = f.nodes[:1], nil
		}
		if f.publish(t.Context()); o.writesTo(gone) {
			t.Errorf("the follower %s, and the owner still waits for the old holder", then)
		}
	}
}
