package stream

import (
	"bytes"
	"testing"

	"pgregory.net/rapid"

	"gamed/internal/testkit/tier"
)

// sections is a copy that applies changes.
type sections map[string][]byte

func (s sections) Put(name string, value []byte) { s[name] = bytes.Clone(value) }
func (s sections) Delete(name string)            { delete(s, name) }

// After any pushes a copy equals the stream, whether it got them one by one or as a whole. It has no more than the stream's history.
func TestStream_CopyEqualsOriginal(t *testing.T) {
	tier.SeedRapid(t)
	rapid.Check(t, func(t *rapid.T) {
		var s Stream
		copied := sections{}
		s.Record(copied)
		for _, size := range rapid.SliceOfN(rapid.OneOf(rapid.IntRange(1, 100), rapid.IntRange(1, MaxBytes+2)), 0, 200).Draw(t, "sizes") {
			frame := bytes.Repeat([]byte{byte(s.Offset())}, size)
			s.Push(copied, frame)
		}

		whole := sections{}
		s.Record(whole)
		if len(whole) != len(copied) || len(whole) != len(s.Frames())+int(min(s.Offset(), 1)) { // a stream that has not begun has no section
			t.Fatalf("sections = %d incrementally and %d in a snapshot, want one for each of %d pushes and one for the offset",
				len(copied), len(whole), len(s.Frames()))
		}

		for _, c := range []sections{copied, whole} {
			var again Stream
			again.Load(c)
			if again.Offset() != s.Offset() || again.First() != s.First() {
				t.Fatalf("after Load: Offset = %d, First = %d; want %d and %d", again.Offset(), again.First(), s.Offset(), s.First())
			}
			for i, f := range again.Frames() {
				if !bytes.Equal(f, s.Frames()[i]) {
					t.Fatalf("push %d differs after Load", i)
				}
			}
		}
	})
}

func TestHistory_StartsAfterGap(t *testing.T) {
	var s, again Stream
	c := sections{}
	for i := range 10 {
		s.Push(c, []byte{byte(i)})
	}

	delete(c, pushSectionName(4))
	again.Load(c)
	if again.Offset() != 10 || again.First() != 5 {
		t.Fatalf("Offset = %d, First = %d; want 10 and 5", again.Offset(), again.First())
	}

	again.Load(nil)
	if again.Offset() != 0 || len(again.Frames()) != 0 {
		t.Fatal("the stream is not empty after Load(nil)")
	}
}
