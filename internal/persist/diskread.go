package persist

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"gamed/internal/admin"
	"gamed/internal/shard"
	"gamed/internal/store"
)

// diskAnswer is what a node knows of some partitions: which ones are safe in memory. For the others, its file says which nodes had them
// last.
type diskAnswer struct {
	Safe shard.PartSet
	Held map[uint16]holders
}

// errBehind says that this node does not have the table of the node that asks. What it knows may be out of date.
var errBehind = fmt.Errorf("%w: it has another table", admin.ErrUnavailable)

// Answer answers a query of another node about this node's file.
func (s *Keeper) Answer(ctx context.Context, what, arg string) (any, error) {
	if s == nil || s.disks == nil {
		return nil, errNoStore
	}
	if what == "records" {
		var q recordsQuestion
		if err := json.Unmarshal([]byte(arg), &q); err != nil {
			return nil, fmt.Errorf("%w: %w", admin.ErrInvalid, err)
		}
		return s.page(ctx, &q)
	}
	var q tableParts
	if err := json.Unmarshal([]byte(arg), &q); err != nil || q.Parts == nil {
		return nil, fmt.Errorf("%w: partitions", admin.ErrInvalid)
	}
	t := s.n.Router.Table()
	if t.Hash != q.Table {
		return nil, errBehind
	}
	if what == "safe" {
		s.disks.safe(t, q.Parts)
		return nil, nil
	}
	return s.disks.answer(ctx, q.Parts)
}

// answer returns what this node knows of some partitions.
func (d *disks) answer(ctx context.Context, parts *shard.PartSet) (*diskAnswer, error) {
	a := &diskAnswer{Held: map[uint16]holders{}}
	for p := range uint16(shard.Partitions) {
		if !parts.Has(p) {
			continue
		}
		d.mu.Lock()
		isSafe := d.phase[p] == safe
		d.mu.Unlock()
		if isSafe {
			a.Safe.Add(p)
			continue
		}
		r, err := d.s.store.Load(ctx, p, "")
		switch {
		case err == nil && len(r.State) > 0:
			a.Held[p] = holders{r.Term, r.Count, strings.Fields(string(r.State))}
		case err != nil && !errors.Is(err, store.ErrNotFound):
			return nil, fmt.Errorf("%w: %w", admin.ErrUnavailable, err)
		}
	}
	return a, nil
}

// recordsQuestion asks for the records of some partitions. Answers are limited in size, so After says where the last answer ended.
type recordsQuestion struct {
	Parts *shard.PartSet
	After *piece // nil: start with the first record
}

// piece is a record, or a part of a record that is too long for one answer.
type piece struct {
	store.Record
	Offset int // where State begins in the whole state, in bytes
	Size   int // length of the whole state, in bytes
}

// pageSize is how many bytes of states one answer contains at most, in bytes.
const pageSize = 1 << 20

// recordsPage is the answer to a recordsQuestion. More means that there are further records.
type recordsPage struct {
	Pieces []piece
	More   bool
}

var errPageFull = errors.New("the page is full")

// page reads the next records from this node's file.
func (s *Keeper) page(ctx context.Context, q *recordsQuestion) (*recordsPage, error) {
	page, room := &recordsPage{}, pageSize
	for p := range uint16(shard.Partitions) {
		if q.Parts == nil || !q.Parts.Has(p) || q.After != nil && p < q.After.Part {
			continue
		}
		err := s.store.Scan(ctx, p, func(r store.Record, err error) error {
			from := 0
			if a := q.After; a != nil && p == a.Part && r.Key <= a.Key {
				if from = a.Offset; r.Key < a.Key || from >= a.Size {
					return nil
				}
				if r.Term != a.Term || r.Count != a.Count {
					from = 0 // the record has changed since the last answer: send it from its beginning
				}
			}
			if err != nil {
				s.log.Error("a record on disk is damaged; another node may have it", "err", err)
				return nil
			}
			if r.Key == "" {
				return nil
			}
			if room <= 0 {
				return errPageFull
			}
			x := piece{Record: r, Offset: from, Size: len(r.State)}
			x.State = bytes.Clone(r.State[from:min(len(r.State), from+room)])
			room -= len(x.State) + len(r.Key) + 64
			page.Pieces = append(page.Pieces, x)
			return nil
		})
		if errors.Is(err, errPageFull) || err == nil && room <= 0 {
			page.More = true
			return page, nil
		}
		if err != nil {
			return nil, fmt.Errorf("%w: %w", admin.ErrUnavailable, err)
		}
	}
	return page, nil
}

// fetch reads the records of some partitions from a node's file. If newest already has a newer state of an entity, that one stays.
func (d *disks) fetch(ctx context.Context, id shard.NodeID, parts *shard.PartSet, newest map[string]store.Record) error {
	q := recordsQuestion{Parts: parts}
	var whole store.Record
	for {
		arg, err := json.Marshal(q)
		if err != nil {
			return err
		}
		var page recordsPage
		asking, cancel := context.WithTimeout(ctx, queryTimeout)
		err = d.s.n.Ask(asking, id, "records", string(arg), &page)
		cancel()
		if err != nil {
			return err
		}
		for _, x := range page.Pieces {
			if x.Offset == 0 {
				whole = x.Record
			} else {
				whole.State = append(whole.State, x.State...)
			}
			if old, ok := newest[whole.Key]; len(whole.State) == x.Size && (!ok || old.Before(&whole)) {
				newest[whole.Key] = whole
			}
		}
		if !page.More || len(page.Pieces) == 0 {
			return nil
		}
		last := page.Pieces[len(page.Pieces)-1]
		q.After = &piece{Record: last.Record, Offset: last.Offset + len(last.State), Size: last.Size}
		q.After.State = nil
	}
}
