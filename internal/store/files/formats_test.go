package files

import (
	"bytes"
	"strconv"
	"testing"
	"time"

	"gamed/internal/envelope/envelopetest"
	"gamed/internal/store"
	"gamed/internal/store/state"
)

func TestFormats(t *testing.T) {
	s := open(t, t.TempDir(), Options{})
	first := store.Version{Term: 1, Count: 2}
	edits := []state.Edit{{Name: "a", Value: []byte("value")}}
	saveOne(t, s, store.Write{Key: "player/ann", Version: first, IsWhole: true, Edits: edits})
	saveOne(t, s, store.Write{Key: "player/bob", Version: store.Version{Term: 3, Count: 4}, Follows: first, Edits: edits})
	saveOne(t, s, store.DamageMark("player/cyd", first))

	it, err := s.db.NewIter(nil)
	if err != nil {
		t.Fatal(err)
	}
	defer it.Close()

	var records []any
	for ok := it.First(); ok; ok = it.Next() {
		records = append(records, envelopetest.Bytes{Name: strconv.Quote(string(it.Key())), Encoded: bytes.Clone(it.Value())})
	}

	tombstone := appendIndexEntry(nil, &store.Write{Version: first, IsWhole: true}, time.Unix(5, 0))
	envelopetest.Golden(t, append(records, envelopetest.Bytes{Name: "tombstone", Encoded: tombstone})...)
}
