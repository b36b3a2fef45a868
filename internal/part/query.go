package part

import (
	"cmp"
	"encoding/base64"
	"fmt"
	"slices"
	"strings"

	"github.com/cespare/xxhash/v2"
)

// Query is a scatter-gather read over the per-player states of a room's players. It reuses Context.Collect, which sums named counters over
// all players: the query is encoded in that name, and collected without closing the count (see PeekPrefix). So it needs no messages or
// retries of its own, and no logic for rooms that are sharded into branch rooms. A query with a range is a scan.
type Query struct {
	Event    string
	Arg      SharedValue
	From, To uint64 // a scan reads the players whose position is in [From, To). Other queries have To == 0
}

// Limits of a scan.
const (
	ScanEnd      = 1 << 48  // above all positions, and small enough for clients whose numbers are floats
	MaxPageBytes = 96 << 10 // total size of the rows in a page
	MaxRowBytes  = 64 << 10
	maxPageRows  = 2000
)

// QueryPrefix marks a name passed to Context.Collect as an encoded Query, rather than the name of an ordinary count.
const QueryPrefix = ".query "

// Round encodes the query as a name to pass to Context.Collect.
func (q *Query) Round() string {
	return fmt.Sprintf("%s%s%x %x %q %s", PeekPrefix, QueryPrefix, q.From, q.To, q.Event, base64.RawStdEncoding.EncodeToString(q.Arg.Payload))
}

// ParseQuery is the inverse of Round, with or without PeekPrefix. It returns nil if the name does not encode a query.
func ParseQuery(round string) *Query {
	round, _ = Peeked(round)
	text, isQuery := strings.CutPrefix(round, QueryPrefix)
	if !isQuery {
		return nil
	}

	var q Query
	var arg string
	_, scanErr := fmt.Sscanf(text, "%x %x %q %s", &q.From, &q.To, &q.Event, &arg)
	payload, err := base64.RawStdEncoding.DecodeString(arg)
	if scanErr != nil || err != nil {
		return nil
	}
	q.Arg.Payload = payload
	return &q
}

// IsScan reports whether q is a query with a range. q may be nil.
func (q *Query) IsScan() bool { return q != nil && q.To != 0 }

// Selects reports whether the query covers a player. Only a scan leaves players out.
func (q *Query) Selects(player string) bool {
	if !q.IsScan() {
		return true
	}
	position := ScanPosition(player)
	return position >= q.From && position < q.To
}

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
		isFull := bytes > MaxPageBytes || i >= maxPageRows
		if sum.CutAt != 0 && row.Position >= sum.CutAt {
			return Page{Rows: sum.Rows[:i], CutAt: sum.CutAt}
		}
		if isFull && i > 0 && row.Position != sum.Rows[i-1].Position { // a cursor cannot point between equal positions
			return Page{Rows: sum.Rows[:i], CutAt: row.Position}
		}
	}
	return sum
}

// QueryResult accumulates what the players of one worker add to a query.
type QueryResult struct {
	Slots  [TallySlots]int64
	Scores []Scored
	Rows   []Row
	Failed int
}

// Tally returns the accumulated counters, scores and rows as a Tally.
func (r *QueryResult) Tally() Tally {
	t := Tally{Slots: r.Slots, Failed: r.Failed, Page: Page{Rows: r.Rows}.merged(Page{})}
	t.SetScores(r.Scores)
	return t
}
