package replica

import (
	"testing"

	"gamed/internal/envelope"
	"gamed/internal/shard"
	"gamed/internal/store"
)

// handoverTable returns a table in which b owns simPart, and the process of a with this boot is its copy.
func handoverTable(term, boot uint64, absence shard.Absence) *shard.Table {
	t := &shard.Table{Cluster: 1, Term: term, Members: []shard.Member{
		{ID: 1, Node: envelope.NodeID{Name: "a", Boot: boot}, Draining: absence != 0, Absence: absence},
		{ID: 2, Node: envelope.NodeID{Name: "b", Boot: 1}},
	}}
	t.Assignments[simPart] = shard.Assignment{Term: term, OwnerTerm: term, StartTerm: 5,
		Replicas: []shard.Replica{{Member: 1, Role: shard.Copy}, {Member: 2, Role: shard.Owner}}}
	return t.Seal()
}

// A node restarts and finds a version of term 9 in a peer's files. It always adopts it, but counts a repair only if its disk lost data.
func TestGracefulStop_CatchUpIsNotRepair(t *testing.T) {
	stop := []*shard.Table{handoverTable(9, 1, shard.Stopping)}
	older := store.Entry{Key: simKeys[0], Version: store.Version{Term: 7, Count: 3}}
	for name, c := range map[string]struct {
		tables    []*shard.Table // the first one comes from the data directory
		own       store.Entry
		isDeleted bool
		isRepair  bool
	}{
		"an orderly stop":             {tables: stop, own: older},
		"it ended before that table":  {tables: []*shard.Table{handoverTable(8, 1, 0), stop[0]}, own: older},
		"an expired tombstone":        {tables: stop, isDeleted: true},
		"a power cut":                 {tables: []*shard.Table{handoverTable(9, 1, 0)}, own: older, isRepair: true},
		"a lost entity":               {tables: stop, isRepair: true},
		"a damaged entity":            {tables: stop, own: store.Entry{Key: older.Key, Version: older.Version, IsDamaged: true}, isRepair: true},
		"entities of an earlier run":  {tables: stop, own: store.Entry{Key: older.Key, Version: store.Version{Term: 4}}, isRepair: true},
		"a directory of an older one": {tables: []*shard.Table{handoverTable(7, 2, shard.Stopping), stop[0]}, own: older, isRepair: true},
	} {
		ps := NewPartitions(PartitionsOptions{Self: envelope.NodeID{Name: "a", Boot: 3}, Store: store.InFiles, Wake: func() {}})
		for _, table := range c.tables {
			ps.Install(table)
		}

		theirs := []store.Entry{{Key: older.Key, Version: store.Version{Term: 9, Count: 1}, IsDeleted: c.isDeleted}}
		better := ps.partitions[simPart].selectBetterEntries([]store.Entry{c.own}, theirs, lastKey, true)
		if len(better) != 1 || better[0].isRepair != c.isRepair {
			t.Errorf("%s: selectBetterEntries = %+v, want one entry with isRepair %v", name, better, c.isRepair)
		}
	}
}
