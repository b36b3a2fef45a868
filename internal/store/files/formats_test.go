package files

import (
	"bytes"
	"strconv"
	"testing"

	"gamed/internal/envelope/envelopetest"
)

func TestFormats(t *testing.T) {
	s := open(t, t.TempDir(), Options{})
	save(t, s, "player/ann", []byte("value"))
	it, err := s.db.NewIter(nil)
	if err != nil {
		t.Fatal(err)
	}
	defer it.Close()

	var records []any
	for ok := it.First(); ok; ok = it.Next() {
		records = append(records, envelopetest.Bytes{Name: strconv.Quote(string(it.Key())), Encoded: bytes.Clone(it.Value())})
	}
	envelopetest.Golden(t, records...)
}
