package state

import (
	"bytes"
	"fmt"
	"maps"
	"testing"

	"pgregory.net/rapid"

	"gamed/internal/testkit/tier"
)

// For any section and piece size, applying the pieces in order rebuilds the state. No piece is much longer than requested.
func TestCut_PiecesRebuildState(t *testing.T) {
	tier.SeedRapid(t)
	rapid.Check(t, func(t *rapid.T) {
		var c Change
		want := Sections{}
		for i := range rapid.IntRange(0, 40).Draw(t, "sections") {
			name := fmt.Sprintf("m/%d", i)
			want[name] = bytes.Repeat([]byte{byte(i)}, rapid.OneOf(rapid.IntRange(0, 40), rapid.IntRange(0, 9000)).Draw(t, "length"))
			c.Put(name, want[name])
		}

		size := rapid.OneOf(rapid.IntRange(1, 100), rapid.IntRange(1000, 6000)).Draw(t, "size")
		cut := c.Cut(size)
		got := Packed{}
		for more := true; more; {
			var b []byte
			b, more = cut.Next([]byte("before"))
			if err := got.Apply(b[len("before"):]); err != nil {
				t.Fatal(err)
			}
			if len(b) > size+64 {
				t.Fatalf("piece size = %d bytes, want at most %d + 64", len(b), size)
			}
		}

		if !maps.EqualFunc(got.Sections(), want, bytes.Equal) {
			t.Fatalf("rebuilt state = %v, want %v", got, want)
		}
		if !maps.EqualFunc(c.Sections(), want, bytes.Equal) {
			t.Fatal("Change.Sections differs from the sections that were put")
		}
	})
}

// A later piece does not overwrite the memory of an earlier state.
func TestPiece_PreservesEarlierBytes(t *testing.T) {
	var c Change
	c.Put("a", bytes.Repeat([]byte("x"), 50))
	cut := c.Cut(20)
	s := Sections{}
	for more := true; more; {
		var b []byte
		b, more = cut.Next(nil)
		before := s["a"]
		was := bytes.Clone(before)
		if err := s.Apply(b); err != nil {
			t.Fatal(err)
		}
		if !bytes.Equal(before, was) {
			t.Fatal("Apply overwrote the bytes of the previous state")
		}
	}
}
