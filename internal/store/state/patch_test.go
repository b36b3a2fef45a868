package state

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"gamed/internal/testkit/tier"
)

// follow applies a change as a follower does.
func follow(s Sections, c *Change) error { return followPacked(&Packed{large: s}, c) }

func followPacked(s *Packed, c *Change) error {
	b := c.AppendPatched(nil)
	err := s.Apply(b)
	if errors.Is(err, ErrPatches) {
		if b, err = new(Resolver).Resolve(s, b); err == nil {
			err = s.Apply(b)
		}
	}
	return err
}

func TestPatch_ReproducesStateOnFollower(t *testing.T) {
	tier.SeedRapid(t)
	rapid.Check(t, func(t *rapid.T) {
		value := bytes.Repeat(rapid.SliceOfN(rapid.Byte(), 8, 100).Draw(t, "pattern"), 100)
		s := Sections{"g": value, "gone": {1}}
		var c Change
		for range rapid.IntRange(1, 4).Draw(t, "handlers") {
			from := rapid.IntRange(0, len(value)).Draw(t, "from")
			to := rapid.IntRange(from, min(from+50, len(value))).Draw(t, "to")
			next := slices.Concat(value[:from], rapid.SliceOf(rapid.Byte()).Draw(t, "new"), value[to:])
			c.Delete("gone")
			c.Replace("g", value, next)
			value = next
		}
		if err := follow(s, &c); err != nil || !bytes.Equal(s["g"], value) || len(s) != 1 || !bytes.Equal(c.Sections()["g"], value) {
			t.Fatalf("follower: err = %v, state = %q; want only section g = %q", err, s, value)
		}
	})
}

func things(moved int) (b []byte) {
	for i := range 500 {
		x := i * 7919 % 1000
		if i%10 == 0 && i < 10*moved {
			x += 1000 // and its length changes
		}
		b = fmt.Appendf(b, "{name:thing-%d,x:%d,y:0,health:100,ok:1}", i, x)
	}
	return b
}

func TestPatch_SizeScalesWithChange(t *testing.T) {
	for moved, limit := range map[int]int{1: 50, 50: 800} {
		var c Change
		c.Replace("g", things(0), things(moved))
		if len(c.AppendPatched(nil)) > limit {
			t.Errorf("%d of 500 objects changed in %d bytes: patch = %d bytes, want at most %d",
				moved, len(things(0)), len(c.AppendPatched(nil)), limit)
		}
	}
}

func TestPatch_RejectsWrongBase(t *testing.T) {
	var c Change
	c.Replace("g", things(0), things(1))
	for _, other := range [][]byte{nil, things(2)} {
		if s := (Sections{"g": other}); follow(s, &c) == nil || !bytes.Equal(s["g"], other) {
			t.Errorf("the patch was applied to a wrong base of %d bytes, want an error and no change", len(other))
		}
	}
}

func TestPacked_StaysPackedAfterPatch(t *testing.T) {
	for _, size := range []int{minPatched, maxPacked - 100} {
		old, value := things(0)[:size], things(1)[:size]
		p := Pack(Sections{"g": old})
		var c Change
		c.Replace("g", old, value)
		if err := followPacked(&p, &c); err != nil || !c.HasPatches() || !bytes.Equal(p.Get("g"), value) {
			t.Fatalf("%d bytes: the patch was not applied: %v", size, err)
		}
		if p.large != nil {
			t.Errorf("a state of %d bytes has become a map, want it packed", size)
		}
	}
}
