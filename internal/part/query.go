package part

import (
	"cmp"
	"slices"

	"github.com/cespare/xxhash/v2"

	"gamed/internal/base/knob"
)

// Query has the arguments of a scatter-gather read over a room's player parts; see [TallyRequest].
type Query struct {
	Event string `msgpack:"event"`
	Arg   string `msgpack:"arg"`  // a Payload, as a string so that queries are comparable
	From  uint64 `msgpack:"from"` // a scan reads the players whose position is in [From, To)
	To    uint64 `msgpack:"to"`
}

// Limits of a scan.
const (
	ScanEnd      = 1 << 48  // above all positions, and small enough for clients whose numbers are floats
	MaxPageBytes = 96 << 10 // total size of the rows in a page
	MaxRowBytes  = 64 << 10
)

var maxPageRows = knob.New("scan: rows in a page", 2000, 1)

// ScanPosition returns a player's place in a scan. It does not depend on partitions, so a scan survives moves.
func ScanPosition(player string) uint64 { return xxhash.Sum64String(player) >> 16 }

// Row is what one player adds to a scan.
type Row struct {
	Position uint64
	Text     string
}

// Page has the rows of a scan, ordered by position.
type Page struct {
	Rows  []Row
	CutAt uint64 // the rows from this position on did not fit; 0 if all did
}

// merged returns the first rows of two pages in order. It stops where either page was cut, or when the result is full.
func (p Page) merged(o Page) Page {
	sum := Page{Rows: slices.Concat(p.Rows, o.Rows), CutAt: min(cmp.Or(p.CutAt, o.CutAt), cmp.Or(o.CutAt, p.CutAt))}
	slices.SortFunc(sum.Rows, func(a, b Row) int { return cmp.Or(cmp.Compare(a.Position, b.Position), cmp.Compare(a.Text, b.Text)) })

	bytes := 0
	for i, row := range sum.Rows {
		bytes += len(row.Text)
		isFull := bytes > MaxPageBytes || maxPageRows.IsReached(i)
		if sum.CutAt != 0 && row.Position >= sum.CutAt {
			return Page{Rows: sum.Rows[:i], CutAt: sum.CutAt}
		}
		if isFull && i > 0 && row.Position != sum.Rows[i-1].Position { // a cursor cannot point between equal positions
			return Page{Rows: sum.Rows[:i], CutAt: row.Position}
		}
	}
	return sum
}

// Accumulator accumulates what the parts of one worker add to a query.
type Accumulator struct {
	Slots  [TallySlots]int64
	Scores []Scored
	Rows   []Row
	Failed int
}

// Tally returns the sum.
func (r *Accumulator) Tally() Tally {
	t := Tally{Slots: r.Slots, Failed: r.Failed, Page: Page{Rows: r.Rows}.merged(Page{})}
	t.SetScores(r.Scores)
	return t
}
