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

// An entity without state leaves memory just after its copy was cut off. Its next life must merge like any new entity.
func TestTheNextLifeMeetsARetiredOne(t *testing.T) {
	p := &Policy{}
	old, reborn := &life{p: p, s: state.Sections{}}, &life{p: p, s: state.Sections{}}
	old.execute(1, nil, true)
	old.execute(2, nil, true)
	var c state.Change
	c.Delete("p/done")
	if old.log.Retire(p, &c) || old.s.Apply(c.Append(nil)) != nil || !old.log.Retire(p, nil) {
		t.Fatal("want one change before the entity may leave")
	}
	p.SetApart(true)
	reborn.execute(8, nil, true)
	want := func(mine, theirs *life, done string, repeats int) {
		t.Helper()
		next, _ := Join(mine.copy(), theirs.copy())
		if n, got := len(Take(next)), from(p, next).s["p/done"]; n != repeats || string(got) != done {
			t.Errorf("executed %q with %d repeats, want %q with %d", got, n, done, repeats)
		}
	}
	want(old, reborn, " 8", 0)
	want(reborn, old, " 8", 0)
	old.execute(3, nil, true)
	want(old, reborn, " 3 8", 1)
	want(reborn, old, " 8 3", 1)
}

// A log that was given up is a conflict only if both sides have changed the entity, and then once, although owner and copy both send it.
func TestALogThatWasGivenUpIsOneConflictAtMost(t *testing.T) {
	p := &Policy{}
	busy := &life{p: p, s: state.Sections{}, pad: make([]byte, 10_000)}
	busy.execute(1, nil, true)
	quiet := from(p, busy.copy())
	p.SetApart(true)
	for ref := uint64(3); !busy.log.lost; ref++ {
		busy.execute(ref, nil, true)
	}
	for want := range 2 {
		for _, pair := range [][2]*life{{quiet, busy}, {busy, quiet}} {
			mine, conflicts := pair[0], 0
			for range 2 {
				next, _ := Join(mine.copy(), pair[1].copy())
				conflicts += len(Take(next))
				mine = from(p, next)
			}
			if conflicts != want || want == 0 && len(mine.s["p/done"]) != len(busy.s["p/done"]) {
				t.Errorf("%d conflicts, want %d; executed %.20q", conflicts, want, mine.s["p/done"])
			}
		}
		quiet.execute(2, nil, true)
	}
}

// The log was given up before the split. Sides that execute equally many commands must not be taken for each other.
func TestSidesInheritALogThatWasGivenUp(t *testing.T) {
	p := &Policy{}
	p.SetApart(true)
	a := &life{p: p, s: state.Sections{}, pad: make([]byte, 10_000)}
	for ref := uint64(10); !a.log.lost; ref++ {
		a.execute(ref, nil, true)
	}
	if Fresh(a.copy(), a.copy()) {
		t.Error("a state differs from itself")
	}
	b, c := from(p, a.copy()), from(p, a.copy())
	b.execute(1, nil, true)
	c.execute(2, nil, true)
	if a = joined(p, a.copy(), b.copy()); !Fresh(c.copy(), a.copy()) {
		t.Error("the third side is ignored")
	}
	p.SetApart(false)
	if a.execute(3, nil, true); len(a.s[pastSection]) > 32 {
		t.Errorf("%d bytes stay in the state", len(a.s[pastSection]))
	}
}
