package ops

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"gamed/internal/admin"
	"gamed/internal/entity/part"
	"gamed/protocol"
)

func TestConflictLogIsBounded(t *testing.T) {
	reg := prometheus.NewRegistry()
	c := newConflicts(reg)
	now := time.Unix(1e9, 0)
	long := strings.Repeat("x", maxConflictBytes/10)
	for i := range 25 {
		if first := c.add(admin.Conflict{Time: now.Add(time.Duration(i)), Node: "n1", Payload: long}); first != (i == 0) {
			t.Errorf("conflict %d is the first one: %v", i, first)
		}
	}
	page := c.page(place{}, 100)
	if len(page.Conflicts) != 9 || page.Dropped != 16 || page.Conflicts[0].ID != "25-n1" || c.bytes > maxConflictBytes {
		t.Errorf("%d kept from %s, %d dropped, %d bytes", len(page.Conflicts), page.Conflicts[0].ID, page.Dropped, c.bytes)
	}
	if a, b := sum(t, reg, "gamed_conflicts_dropped_total"), sum(t, reg, "gamed_conflicts_total"); a != 16 || b != 25 {
		t.Errorf("%v dropped of %v", a, b)
	}
	if !c.add(admin.Conflict{Time: now.Add(time.Hour)}) {
		t.Error("the next split was not noticed")
	}
}

func sum(t *testing.T, reg *prometheus.Registry, name string) (n float64) {
	t.Helper()
	all, err := reg.Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range all {
		if f.GetName() == name {
			for _, m := range f.Metric {
				n += m.Counter.GetValue()
			}
		}
	}
	return n
}

// The pages of all nodes together contain every conflict once, newest first.
func TestConflictPages(t *testing.T) {
	logs := map[string]*conflicts{"n1": newConflicts(prometheus.NewRegistry()), "n2": newConflicts(prometheus.NewRegistry())}
	now := time.Unix(1e9, 0)
	for i := range 30 {
		at := now.Add(time.Duration(i/4) * time.Second) // several have the same time
		self := []string{"n1", "n2", "n2"}[i%3]
		logs[self].add(admin.Conflict{Time: at, Node: self, Key: fmt.Sprint("player/p", i)})
	}
	var seen []string
	last := now.Add(time.Hour)
	for cursor := ""; ; {
		before, err := parsePlace(cursor)
		if err != nil {
			t.Fatal(err)
		}
		page := joinConflicts([]admin.ConflictsPage{logs["n1"].page(before, 8), logs["n2"].page(before, 8), {Errors: []string{"n3: silent"}}}, 7)
		if len(page.Conflicts) > 7 || len(page.Errors) != 1 {
			t.Fatalf("%+v", page)
		}
		for _, c := range page.Conflicts {
			if c.Time.After(last) || slices.Contains(seen, c.Key) {
				t.Fatalf("%s at %v comes after %v, of %v", c.Key, c.Time, last, seen)
			}
			seen, last = append(seen, c.Key), c.Time
		}
		if cursor = page.Cursor; cursor == "" {
			break
		}
	}
	if len(seen) != 30 {
		t.Errorf("%d of 30 seen", len(seen))
	}
	for _, bad := range []string{"x", "!.1-n1", "5."} {
		if _, err := parsePlace(bad); !errors.Is(err, admin.ErrInvalid) {
			t.Errorf("cursor %q: %v", bad, err)
		}
	}
}

func TestWhatIsShownOfACommand(t *testing.T) {
	id := "0123456789abcdef0123456789abcdef"
	b := protocol.AppendStr(protocol.AppendUint(nil, 7), id)
	if got := shown(append(b, 0xc1)); got != `7 "012345…"` {
		t.Errorf("%s", got)
	}
	if got := []rune(shown(protocol.AppendStr(nil, strings.Repeat("é", 2*maxShown)))); len(got) != maxShown+1 {
		t.Errorf("%d characters", len(got))
	}
	for want, a := range map[string]part.Answer{"none yet": {}, `ok {"n":1}`: {Code: protocol.CodeOK, Payload: part.NewMap().Int("n", 1).Payload()}, "invalid too much": {Code: protocol.CodeInvalid, Text: "too much"}} {
		if got := answerShown(a); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}
