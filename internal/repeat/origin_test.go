package repeat

import (
	"strings"
	"testing"

	"gamed/internal/state"
)

// An entity began empty on one side, because its holders were given up. Then they come back. No command may vanish without a conflict.
func TestAnEntityThatBeganAnewMeetsItsPast(t *testing.T) {
	lived := func(refs ...uint64) state.Sections {
		l := &life{p: &Policy{}, s: state.Sections{}}
		for _, ref := range refs {
			l.execute(ref, nil, true)
		}
		return l.copy()
	}
	past := lived(1, 2, 3, 4)
	for _, tt := range []struct {
		name           string
		mine, theirs   state.Sections
		want, conflict string
	}{
		{"all new commands are kept", lived(8), past, " 1 2 3 4 8", ""},
		{"some are dropped", lived(8, 9), past, " 1 2 3 4", " 8 9"},
		{"the side with the past goes on", past, lived(8), " 1 2 3 4", " 8"},
	} {
		next, _ := Join(tt.mine, tt.theirs)
		conflict := ""
		for _, c := range Take(next) {
			if c.Whole() {
				_, conflict, _ = strings.Cut(string(c.Payload), "p/done")
			}
		}
		if got := string(from(&Policy{}, next).s["p/done"]); got != tt.want || conflict != tt.conflict || !Fresh(tt.theirs, tt.mine) {
			t.Errorf("%s: executed %q and listed %q, want %q and %q", tt.name, got, conflict, tt.want, tt.conflict)
		}
	}
}
