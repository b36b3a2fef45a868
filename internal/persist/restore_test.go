package persist

import (
	"context"
	"log/slog"
	"slices"
	"testing"

	"gamed/internal/shard"
	"gamed/internal/store"
)

// scanned is a database that notes which partitions are read. Reading partition 1 fails.
type scanned struct {
	store.Store
	parts []uint16
}

func (s *scanned) Scan(_ context.Context, part uint16, _ func(store.Record, error) error) error {
	if s.parts = append(s.parts, part); part == 1 {
		return store.ErrUnavailable
	}
	return nil
}

// The owner restores partition 0, and dies before it has restored partition 1.
func TestACopyContinuesTheRestore(t *testing.T) {
	a, b, db := shard.NodeID{Name: "a"}, shard.NodeID{Name: "b"}, &scanned{Store: store.NewMemory()}
	keeper := func(id shard.NodeID) *Keeper {
		k := &Keeper{n: Node{Router: shard.NewRouter(id, nil, nil)}, log: slog.New(slog.DiscardHandler), queue: store.NewQueue(db, store.Options{})}
		t.Cleanup(k.n.Router.Close)
		return k
	}
	install := func(k *Keeper, term uint64, nodes ...shard.NodeID) {
		table := shard.Empty()
		table.Term, table.Nodes = term, nodes
		for p := range 2 {
			if table.Owner[p], table.PartTerm[p] = 0, term; len(nodes) > 1 {
				table.Copies[p].Add(1)
			}
		}
		k.Follow(k.n.Router.Table(), table.Seal())
		k.n.Router.Install(table)
	}
	owner, next := keeper(a), keeper(b)
	next.n.Ask = asking(t, owner)
	install(next, 1, a, b)
	next.watchRestore(t.Context()) // the owner has no table yet, so its answer means nothing
	install(owner, 1, a, b)
	owner.restore(t.Context())
	next.watchRestore(t.Context())
	db.parts = nil
	install(next, 2, b)
	if next.restore(t.Context()); !slices.Equal(db.parts, []uint16{1}) {
		t.Errorf("the next owner read the partitions %v, want only 1", db.parts)
	}
}
