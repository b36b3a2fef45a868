package keyed

import (
	"cmp"
	"slices"
	"strings"

	"gamed/internal/base/knob"
	"gamed/internal/part"
	"gamed/internal/room/smallmap"
)

// sortedTable has the highest score first, equal scores by key. The list is cut into pages, so that an insert moves 4 KB at
// most. A rank is the sum of some hundred page lengths. That is as fast as a counted tree for the million entries that fit into a room.
type sortedTable struct {
	byKey smallmap.Map[string, *part.Entry]
	pages [][]*part.Entry // none is empty
	bytes int
}

// pageSize is the number of entries at which a page is split.
var pageSize = knob.New("room: page of a sorted table", 512, 2)

func compareByRank(a, b *part.Entry) int {
	if a.Score != b.Score {
		return cmp.Compare(b.Score, a.Score)
	}
	return strings.Compare(a.Key, b.Key)
}

// findPosition returns where e is, or where it belongs. The table must not be empty.
func (t *sortedTable) findPosition(e *part.Entry) (page, index int, found bool) {
	page, _ = slices.BinarySearchFunc(t.pages[:len(t.pages)-1], e, func(p []*part.Entry, e *part.Entry) int {
		return compareByRank(p[len(p)-1], e)
	})
	index, found = slices.BinarySearchFunc(t.pages[page], e, compareByRank)
	return page, index, found
}

func (t *sortedTable) insert(e *part.Entry) {
	t.byKey.Put(e.Key, e)
	if len(t.pages) == 0 {
		t.pages = append(t.pages, []*part.Entry{e})
		return
	}

	page, i, _ := t.findPosition(e)
	p := slices.Insert(t.pages[page], i, e)
	t.pages[page] = p
	if pageSize.IsReached(len(p)) {
		half := len(p) / 2
		t.pages = slices.Replace(t.pages, page, page+1, slices.Clone(p[:half]), slices.Clone(p[half:]))
	}
}

func (t *sortedTable) remove(e *part.Entry) {
	t.byKey.Delete(e.Key)
	page, i, _ := t.findPosition(e)
	p := slices.Delete(t.pages[page], i, i+1)
	t.pages[page] = p

	if page > 0 && len(t.pages[page-1])+len(p) < pageSize.Value()/2 { // rising scores would leave a trail of nearly empty pages
		t.pages[page-1] = append(t.pages[page-1], p...)
		p = nil
	}
	if len(p) == 0 {
		t.pages = slices.Delete(t.pages, page, page+1)
	}
}

// entriesInRange returns at most limit entries, without the first skip ones.
func (t *sortedTable) entriesInRange(skip, limit int) []part.Entry {
	entries := make([]part.Entry, 0, max(min(limit, t.byKey.Len()-skip), 0))
	for _, p := range t.pages {
		if len(entries) == cap(entries) {
			break
		}
		for _, e := range p[min(skip, len(p)):] {
			if len(entries) < cap(entries) {
				entries = append(entries, *e)
			}
		}
		skip = max(skip-len(p), 0)
	}
	return entries
}

// entryAfter returns the entry that follows e, or the first one if e is nil. It returns nil at the end.
func (t *sortedTable) entryAfter(e *part.Entry) *part.Entry {
	if t == nil {
		return nil
	}
	if e == nil {
		return t.pages[0][0]
	}

	page, i, found := t.findPosition(e)
	if found {
		i++
	}

	switch {
	case i < len(t.pages[page]):
		return t.pages[page][i]
	case page+1 < len(t.pages):
		return t.pages[page+1][0]
	}
	return nil
}
