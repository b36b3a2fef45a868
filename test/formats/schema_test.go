package formats

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
)

// formatID identifies a format within one release.
type formatID struct {
	role   string // what another release knows it by, such as `kind 21` or `query "stats"`. If there is nothing, its encoding
	goName string // may change between releases
}

func (id formatID) String() string { return strings.TrimSpace(id.role + " " + id.goName) }

// schema has the sorted facts about each format of a release, such as ".node.name string".
type schema map[formatID][]string

// required ends the fact that clients must send a key. Unlike other facts it may be removed, but not added.
const required = " is required"

func (s schema) add(id formatID, facts ...string) {
	s[id] = slices.Compact(slices.Sorted(slices.Values(append(s[id], facts...))))
}

func (s schema) String() string {
	var blocks []string
	for id, facts := range s {
		separator := "\n\t"
		if len(facts) == 1 {
			separator = " "
		}
		blocks = append(blocks, strings.Join(append([]string{id.String()}, facts...), separator)+"\n")
	}
	slices.Sort(blocks)
	return strings.Join(blocks, "")
}

// breaksIn lists how next is incompatible with s. A format whose Go name is gone counts as renamed if one with a new name and the same role
// is compatible with it.
func (s schema) breaksIn(next schema, compare func(was, is []string) (breaks []string)) (breaks []string) {
	ids := slices.Collect(maps.Keys(next))
	for id, was := range s {
		if is, ok := next[id]; ok {
			for _, text := range compare(was, is) {
				breaks = append(breaks, fmt.Sprintf("%v: %s", id, text))
			}
			continue
		}

		isRenamed := slices.ContainsFunc(ids, func(other formatID) bool {
			_, isOld := s[other]
			return !isOld && other.role == id.role && len(compare(was, next[other])) == 0
		})
		if !isRenamed {
			breaks = append(breaks, fmt.Sprintf("%v: removed, or renamed and changed", id))
		}
	}
	slices.Sort(breaks)
	return breaks
}

func compareFacts(was, is []string) (breaks []string) {
	for _, fact := range was {
		if !slices.Contains(is, fact) && !strings.HasSuffix(fact, required) {
			breaks = append(breaks, "lost "+fact)
		}
	}

	for _, fact := range is {
		if !strings.HasSuffix(fact, required) || slices.Contains(was, fact) {
			continue
		}
		parent := fact[:strings.LastIndexByte(fact, '.')]
		if slices.Contains(was, parent+" struct") { // old clients send no part of a new, optional struct
			breaks = append(breaks, "now "+fact)
		}
	}
	return breaks
}

func TestSchema_AcceptsOnlyAdditions(t *testing.T) {
	id := formatID{role: "kind 1", goName: "a"}
	renamed := formatID{role: "kind 1", goName: "b"}
	renumbered := formatID{role: "kind 2", goName: "a"}
	old := schema{id: {"In struct", "In.x int"}}
	for name, c := range map[string]struct {
		next         schema
		isCompatible bool
	}{
		"optional field":       {schema{id: {"In struct", "In.x int", "In.y int"}}, true},
		"optional struct":      {schema{id: {"In struct", "In.x int", "In.y struct", "In.y.z" + required}}, true},
		"renamed type":         {schema{renamed: old[id]}, true},
		"required field":       {schema{id: {"In struct", "In.x int", "In.y" + required}}, false},
		"renamed key":          {schema{id: {"In struct", "In.y int"}, renamed: old[id]}, false},
		"renamed type and key": {schema{renamed: {"In struct", "In.y int"}}, false},
		"other type":           {schema{id: {"In struct", "In.x string"}}, false},
		"renumbered":           {schema{renumbered: old[id]}, false},
	} {
		if breaks := old.breaksIn(c.next, compareFacts); (len(breaks) == 0) != c.isCompatible {
			t.Errorf("%s: breaks = %q, want compatible = %t\n%v", name, breaks, c.isCompatible, c.next)
		}
	}
}
