package delta

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	"gamed/internal/testkit/tier"
	"gamed/internal/wire"
	"gamed/protocol"
)

func viewOf(v any) *View {
	b := encode(nil, v)
	return &View{b, VersionOf(b)}
}

func parse(t testing.TB, json string) any {
	b, err := wire.AppendFromJSON(nil, []byte(json))
	if err != nil {
		t.Fatal(err)
	}
	return decode(new(wire.NewCursor(b)))
}

func text(t *testing.T, b []byte) string {
	json, err := wire.AppendJSON(nil, b)
	if err != nil {
		t.Fatal(err)
	}
	return string(json)
}

// follow applies the diff between two views to a mirror, and checks that the mirror then equals the new view.
func follow(t *testing.T, d *Differ, m *Mirror, old, now *View) (parts [][]byte, changed []Path) {
	t.Helper()
	parts, err := d.Diff(old, now)
	if err != nil {
		t.Fatal(err)
	}

	for _, part := range parts {
		if changed, err = m.Take(part); err != nil {
			t.Fatalf("Take = %v for %s, want nil", err, text(t, part))
		}
	}

	if got, want := text(t, m.View()), text(t, now.Bytes); got != want {
		t.Fatalf("Mirror.View =\n%.2000s, want\n%.2000s", got, want)
	}
	return parts, changed
}

func TestChanges(t *testing.T) {
	things := func(first, last string) string {
		return "[" + first + strings.Repeat(`,{"x":0,"y":0}`, manyEntries) + "," + last + "]"
	}
	for _, c := range []struct{ old, now, changes, paths string }{
		{`{"a":1,"b":2}`, `{"a":1,"b":null}`, `[[["b"],null]]`, `[[b]]`},
		{`{"a":1,"b":2}`, `{"b":2,"c":{"d":1}}`, `[[["a"]],[["c"],{"d":1}]]`, `[[a] [c]]`},
		{`{"l":[1,2,3,4]}`, `{"l":[1,3,4]}`, `[[["l",1]]]`, `[[l 1]]`},
		{`{"l":[1]}`, `{"l":[1,2]}`, `[[["l",1],2]]`, `[[l 1]]`},
		{`{"l":[1]}`, `{"l":{"0":1}}`, `[[["l"],{"0":1}]]`, `[[l]]`},
		{things(`{"x":0,"y":0}`, `{"x":0,"y":0}`), things(`{"x":1,"y":2}`, `{"x":3,"y":4.5}`), `[[[],[["x"],["y"]],[0,1,2,17,3,4.5]]]`,
			`[[0 x] [0 y] [17 x] [17 y]]`},
	} {
		var d Differ
		var m Mirror
		old := viewOf(parse(t, c.old))
		now := viewOf(parse(t, c.now))
		follow(t, &d, &m, nil, old)
		parts, changed := follow(t, &d, &m, old, now)
		want := fmt.Sprintf(`{"from":%d,"to":%d,"changes":%s}`, old.Version, now.Version, c.changes)
		if got := text(t, parts[0]); got != want || fmt.Sprint(changed) != c.paths {
			t.Errorf("Diff = %s with changed paths %v, want %s with %s", got, changed, want, c.paths)
		}
	}
}

func randomValue(r *rand.Rand, depth int) any {
	size := []int{0, 2, 5, 40, 300}[r.IntN(min(2+depth, 5))]
	switch kind := r.IntN(6); {
	case kind == 0 && depth > 0:
		list := []any{}
		for range size {
			list = append(list, randomValue(r, depth-1))
		}
		return list
	case kind < 3 && depth > 0:
		entries := map[string]any{}
		for range size {
			entries[randomKey(r)] = randomValue(r, depth-1)
		}
		return entries
	case kind == 3:
		return wire.AppendFloat(nil, float64(r.IntN(1000))/10)
	case kind == 4:
		return wire.AppendStr(nil, strings.Repeat("x", r.IntN(150)))
	}
	return wire.AppendInt(nil, r.Int64N(1000))
}

func randomKey(r *rand.Rand) string {
	return []string{"", "é", fmt.Sprint(r.IntN(999))}[min(r.IntN(200), 2)]
}

func mutate(r *rand.Rand, v any, depth int) any {
	switch v := v.(type) {
	case []any:
		for i := range v {
			v[i] = mutate(r, v[i], depth-1)
		}
		v = slices.DeleteFunc(v, func(any) bool { return r.IntN(100) == 0 })
		if r.IntN(5) == 0 {
			return append(v, randomValue(r, depth-1))
		}
		return v
	case map[string]any:
		for range 3 {
			delete(v, randomKey(r))
			if r.IntN(10) == 0 {
				v[randomKey(r)] = randomValue(r, depth-1)
			}
		}
		for _, key := range slices.Sorted(maps.Keys(v)) {
			v[key] = mutate(r, v[key], depth-1)
		}
		return v
	}

	if r.IntN(8) == 0 {
		return randomValue(r, depth)
	}
	return v
}

func TestMirror_FollowsRandomChanges(t *testing.T) {
	var d Differ
	inParts := 0
	for seed := range tier.Seeds(t, 40, 0) {
		r := rand.New(rand.NewPCG(seed, 0))
		var m Mirror
		var old *View
		for value, step := randomValue(r, 3), 0; step < 6; value, step = mutate(r, value, 3), step+1 {
			now := viewOf(value)
			if parts, _ := follow(t, &d, &m, old, now); len(parts) > 1 {
				inParts++
			}
			old = now
		}
	}

	if inParts == 0 {
		t.Error("no diff was split into several parts, want at least one")
	}
}

func TestMirror_GapLeavesViewUnchanged(t *testing.T) {
	var d Differ
	var m Mirror
	first := viewOf(parse(t, `{"a":1}`))
	second := viewOf(parse(t, `{"a":2}`))
	large := viewOf(map[string]any{"l": slices.Repeat([]any{[]byte{7}}, 5000)})
	follow(t, &d, &m, nil, first)

	late, _ := d.Diff(second, first)
	parts, _ := d.Diff(first, large)
	for _, pushes := range [][][]byte{late, parts[1:2], {parts[0], parts[2]}} {
		var err error
		for _, push := range pushes {
			_, err = m.Take(push)
		}
		if !errors.Is(err, ErrGap) || !bytes.Equal(m.View(), first.Bytes) {
			t.Errorf("Take = %v with view %s, want ErrGap and an unchanged view", err, text(t, m.View()))
		}
	}

	if _, changed := follow(t, &d, &m, nil, large); !reflect.DeepEqual(changed, []Path{{}}) {
		t.Errorf("changed paths after a full view = %v, want only the root", changed)
	}
}

func TestDiff_RejectsViewsOverLimits(t *testing.T) {
	for name, v := range map[string]any{
		"deep":  parse(t, strings.Repeat("[", 13)+strings.Repeat("]", 13)),
		"text":  []any{wire.AppendStr(nil, strings.Repeat("x", protocol.MaxFrameOut))},
		"large": slices.Repeat([]any{wire.AppendStr(nil, strings.Repeat("x", 1<<16))}, 64),
	} {
		if _, err := new(Differ).Diff(nil, viewOf(v)); err == nil {
			t.Errorf("%s: Diff succeeded, want an error", name)
		}
	}
}

func FuzzMirror(base *testing.F) {
	f := tier.NewFuzzer(base)
	for _, changes := range []string{`[[["l",5],1]]`, `[[["m"],[["x"],[]],[1,2,3,-1,0,0]]]`, `[[[]],[["l",0,"x"]],7]`} {
		f.Add(encode(nil, parse(f, `{"from":1,"to":2,"changes":`+changes+`}`)))
	}

	whole := encode(nil, parse(f, `{"to":1,"changes":[[[],{"l":[1,{"x":2}],"m":{"a":{"x":1},"b":2}}]]}`))
	f.Fuzz(func(t *testing.T, payload []byte) {
		var m Mirror
		if _, err := m.Take(whole); err != nil {
			t.Fatal(err)
		}
		if wire.Check(payload) == nil {
			_, _ = m.Take(payload) // it must not panic
			m.View()
		}
	})
}
