package stream

import (
	"testing"

	"gamed/internal/store/state"
)

func jumped(offset, from, to uint64) uint64 {
	s := Stream{offset: offset}
	s.Jump(new(state.Change), from, to)
	return s.Offset()
}

// The store is down for weeks after the first start, so it never gets the first jump.
func TestJump_SeparatesTwoStartsFromOneState(t *testing.T) {
	const pushesInOutage = 21 * 24 * 3600 * 1000
	for range 1000 {
		first, second := jumped(5, 10, 11), jumped(5, 10, 12)
		if first < 5+pushesInOutage || second < first+pushesInOutage {
			t.Fatalf("offsets after two starts from 5 = %d, %d; want %d between them", first, second, pushesInOutage)
		}
	}
}

// Two restores of one backup have the same terms, which may be lower than those that the backup's cluster went on to.
func TestJump_DiffersAfterEachRestore(t *testing.T) {
	for _, to := range []uint64{9, 10, 11} {
		if a, b := jumped(5, 10, to), jumped(5, 10, to); a == b || a < offsetsPerTerm {
			t.Errorf("from term 10 to %d, two restores continue at %d and %d; want two different jumps", to, a, b)
		}
	}
}

func TestJump_StaysBelowLimitOfFloats(t *testing.T) {
	for _, to := range []uint64{1 << 20, 1 << 21, 1 << 33, 1<<64 - 1} {
		if got := jumped(1<<52, 1, to); got >= 1<<52 {
			t.Errorf("offset after a jump to term %d = %d, want less than 2^52", to, got)
		}
	}
}

func TestJump_DeletesStoredHistory(t *testing.T) {
	var s, loaded Stream
	var change state.Change
	s.Push(&change, []byte("undone"))
	s.Jump(&change, 1, 2)
	sections := state.Sections{}
	if err := sections.Apply(change.Append(nil)); err != nil {
		t.Fatal(err)
	}
	loaded.Load(sections)
	if _, missed := loaded.Since(1); !missed || loaded.Offset() != s.Offset() || len(sections) != 1 {
		t.Errorf("sections = %q, offset = %d; want only the offset %d, and a gap after 1", sections, loaded.Offset(), s.Offset())
	}
}
