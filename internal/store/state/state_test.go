package state

import (
	"bytes"
	"errors"
	"maps"
	"testing"

	"go.uber.org/goleak"
	"pgregory.net/rapid"

	"gamed/internal/testkit/tier"
	"gamed/internal/wire"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// Changes are applied one after the other, and the whole state is copied at any point between them. The result is that of a map.
func TestChangesModel(t *testing.T) {
	tier.SeedRapid(t)
	rapid.Check(t, func(t *rapid.T) {
		got := Sections{}
		want := Sections{}
		var c Change
		var packed Packed
		t.Repeat(map[string]func(*rapid.T){
			"message": func(t *rapid.T) {
				c.Reset()
				for range rapid.IntRange(0, 5).Draw(t, "puts and deletes") {
					name := rapid.SampledFrom([]string{"", "a", "p/bank:", "y/t\x00r"}).Draw(t, "name")
					if rapid.Bool().Draw(t, "put") {
						v := rapid.SliceOf(rapid.Byte()).Draw(t, "value")
						v = bytes.Repeat(v, rapid.SampledFrom([]int{1, 1, 1, 200}).Draw(t, "times")) // some states outgrow maxPacked
						c.Put(name, v)
						want[name] = append([]byte{}, v...)
						clear(v)
					} else {
						c.Delete(name)
						delete(want, name)
					}
				}

				if err := errors.Join(got.Apply(c.Append(nil)), packed.Apply(c.Append(nil))); err != nil {
					t.Fatal(err)
				}
			},
			"whole": func(t *rapid.T) {
				anew := Sections{}
				if err := anew.Apply(got.Change().Append(nil)); err != nil {
					t.Fatal(err)
				}
				got, packed = anew, Pack(maps.Clone(anew))
			},
			"": func(t *rapid.T) {
				if !maps.EqualFunc(got, want, bytes.Equal) {
					t.Fatalf("Sections = %v, want %v", got, want)
				}
				if !maps.EqualFunc(packed.Sections(), want, bytes.Equal) || packed.IsEmpty() != (len(want) == 0) {
					t.Fatalf("Packed.Sections = %v, want %v", packed.Sections(), want)
				}
				for name, v := range got {
					if v == nil || packed.Get(name) == nil {
						t.Fatalf("section %q = nil, want non-nil: nil means that it is missing", name)
					}
				}
			},
		})
	})
}

func TestCopy_UpdatedInPlace(t *testing.T) {
	var c Change
	c.Put("p/trivia:friday", make([]byte, 60))
	c.Delete("a/1")
	c.Put("a/2", make([]byte, 30))
	b := c.Append(nil)
	packed := Pack(Sections{"s": make([]byte, 80), "a/1": {1}})
	if n := testing.AllocsPerRun(100, func() { _ = packed.Apply(b) }); n != 0 || packed.large != nil {
		t.Fatalf("Apply: allocations = %v, unpacked sections = %d; want 0 and 0", n, len(packed.large))
	}
}

func TestChange_IsReused(t *testing.T) {
	var c Change
	if !c.Empty() {
		t.Fatal("Empty = false for a new change, want true")
	}

	c.Put("big", make([]byte, 2<<20))
	if c.Empty() {
		t.Fatal("Empty = true after Put, want false")
	}

	c.Reset()
	if !c.Empty() || cap(c.pairs) != 0 {
		t.Fatalf("capacity after Reset = %d bytes, want 0 and an empty change", cap(c.pairs))
	}

	c.Delete("x")
	if c.Empty() {
		t.Fatal("Empty = true after Delete, want false")
	}

	n := testing.AllocsPerRun(100, func() {
		c.Reset()
		c.Put("p/bank:", []byte("0123456789"))
	})
	if n != 0 {
		t.Fatalf("allocations per Reset and Put = %v, want 0", n)
	}
}

func TestChange_RejectsMalformed(t *testing.T) {
	for name, b := range map[string][]byte{
		"nothing": nil, "a bomb": {0xdd, 0xff, 0xff, 0xff, 0xff}, "a count and no more": wire.AppendUint(nil, 1<<63),
		"a negative count": wire.AppendInt(nil, -1), "a number for a name": {1, 1, 0xc0}, "a number for a value": {1, 0xa0, 1},
		"bytes after it": {1, 0xa0, 0xc0, 0xc0}, "a value without end": {1, 0xa0, 0xc6, 0xff, 0xff, 0xff, 0xff},
	} {
		s := Sections{"a": {1}}
		if err := s.Apply(b); !errors.Is(err, ErrFormat) || len(s) != 1 {
			t.Errorf("%s: Apply = %v, state = %v; want ErrFormat and no change", name, err, s)
		}
	}
}

func TestApply_IsAtomic(t *testing.T) {
	var c Change
	c.Put("a", []byte("1"))
	c.Put("b", nil)
	c.Delete("gone")

	s := Sections{"gone": []byte("x"), "stays": []byte("y")}
	b := c.Append(nil)
	for cut := range len(b) {
		if err := s.Apply(b[:cut]); err == nil {
			t.Fatalf("Apply of the first %d of %d bytes = nil, want an error", cut, len(b))
		}
		if len(s) != 2 {
			t.Fatalf("state after a rejected change = %v, want it unchanged", s)
		}
	}

	if err := s.Apply(b); err != nil {
		t.Fatal(err)
	}
	if string(s["a"]) != "1" || s["b"] == nil || len(s["b"]) != 0 || s["gone"] != nil || string(s["stays"]) != "y" || len(s) != 3 {
		t.Fatalf("state = %q, want a=1, an empty b, and stays=y", s)
	}
}

func TestApply_CopiesSections(t *testing.T) {
	var c Change
	c.Put("a", []byte("1"))
	b := c.Append(nil)
	s := Sections{}
	if err := s.Apply(b); err != nil {
		t.Fatal(err)
	}

	copy(b, bytes.Repeat([]byte{0xff}, len(b)))
	if string(s["a"]) != "1" {
		t.Fatal("a section aliases the input buffer")
	}
}

func FuzzApply(base *testing.F) {
	f := tier.NewFuzzer(base)
	var c Change
	c.Put("a", []byte("1"))
	c.Delete("b")
	f.Add(c.Append(nil))
	f.Fuzz(func(t *testing.T, b []byte) {
		s := Sections{"z": {1}}
		if err := s.Apply(b); err != nil && len(s) != 1 {
			t.Fatal("a rejected change was partially applied")
		}
	})
}

// Equal states are encoded equally, so that a run of a simulation can be repeated.
func TestEncoding_IsDeterministic(t *testing.T) {
	var first []byte
	for range 20 {
		s := Sections{}
		for _, name := range []string{"a", "b", "c", "d", "e", "f", "g", "h"} {
			s[name] = []byte(name)
		}
		b := s.Change().Append(nil)
		if first == nil {
			first = b
		}
		if !bytes.Equal(b, first) {
			t.Fatalf("equal states were encoded as %q and %q, want the same bytes", first, b)
		}
	}
}
