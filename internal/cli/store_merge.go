package cli

import (
	"encoding/binary"
	"fmt"

	"gamed/internal/shard"
	"gamed/internal/store"
	"gamed/internal/store/files"
)

// replicaMerger chooses the records of an import. All replicas of a partition export the same entities, and the highest version of each
// must win, in any order. It remembers the keys in temporary files, because they may not fit into memory.
type replicaMerger struct {
	seen     *files.Scratch // by key: a mergeMark, which markImported follows with the version
	imported int            // entities that the import writes
	kept     int            // entities in the input that stay as they are in the store
}

// mergeMark says what an import knows about an entity.
type mergeMark = byte

const (
	markStored   mergeMark = iota // the store had it before
	markKept                      // as markStored, and the input has it too
	markImported                  // the input has it
)

// openReplicaMerger creates the temporary files. A container with a database may have no writable directory. A small import must work
// there too, so the keys then stay in memory.
func (c *storeCommand) openReplicaMerger() (*replicaMerger, error) {
	dir, err := files.MakeScratchDir(c.temporaryDir())
	if err != nil {
		fmt.Fprintf(c.env.Stderr, "the import keeps all keys in memory, because it cannot create temporary files: %v. "+
			"For millions of records, set TMPDIR\n", err)
	}

	seen, err := files.OpenScratch(dir)
	return &replicaMerger{seen: seen}, err
}

func (m *replicaMerger) close() error { return m.seen.Close() }

// protect keeps the import from replacing an entity.
func (m *replicaMerger) protect(key string) error {
	return m.seen.Set(shard.PartitionOf(key), key, []byte{markStored})
}

// accept reports whether a record must be written. It must not if the entity is protected, or the input has had a newer version of it.
func (m *replicaMerger) accept(w *store.Write) (isAccepted bool, err error) {
	partition := shard.PartitionOf(w.Key)
	known, err := m.seen.Get(partition, w.Key)
	switch {
	case err != nil:
		return false, err
	case known == nil:
		m.imported++
	case known[0] == markStored:
		m.kept++
		return false, m.seen.Set(partition, w.Key, []byte{markKept})
	case known[0] == markKept:
		return false, nil
	case w.Version.Before(store.Version{Term: binary.BigEndian.Uint64(known[1:]), Count: binary.BigEndian.Uint64(known[9:])}):
		return false, nil
	}

	mark := binary.BigEndian.AppendUint64([]byte{markImported}, w.Version.Term)
	return true, m.seen.Set(partition, w.Key, binary.BigEndian.AppendUint64(mark, w.Version.Count))
}
