package state

import (
	"bytes"
	"testing"
)

func TestCompact_RetainsLastEditPerSection(t *testing.T) {
	var got, want Change
	got.Put("world", []byte("old"))
	got.Put("gone", []byte("soon"))
	got.Delete("back")
	for _, c := range []*Change{&got, &want} {
		c.Put("world", bytes.Repeat([]byte("new"), 100))
		c.Delete("gone")
		c.Put("back", []byte("again"))
	}

	got.Compact()
	if !bytes.Equal(got.Append(nil), want.Append(nil)) {
		t.Errorf("Edits after Compact = %v, want %v", got.Edits(), want.Edits())
	}
}
