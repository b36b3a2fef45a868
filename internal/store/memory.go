package store

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"
)

// Memory is a store that is lost with the process. Tests use it. It is also the shortest description of what a store has to do.
type Memory struct {
	mu      sync.Mutex // guards the fields below
	records map[place]stored
	aside   []*DamagedError
}

// place identifies a record.
type place struct {
	part uint16
	key  string
}

// stored is a record with its checksum at the time of writing.
type stored struct {
	Record
	sum uint64
}

// NewMemory creates an empty store.
func NewMemory() *Memory { return &Memory{records: map[place]stored{}} }

// Load implements Store.
func (m *Memory) Load(_ context.Context, part uint16, key string) (Record, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	s, ok := m.records[place{part, key}]
	if !ok {
		return Record{}, ErrNotFound
	}
	return m.check(s)
}

// check returns the record. If it is damaged, it is kept aside. mu is held.
func (m *Memory) check(s stored) (Record, error) {
	if s.sum == s.Record.sum() {
		s.State = bytes.Clone(s.State)
		return s.Record, nil
	}
	d := &DamagedError{s.Part, s.Key, bytes.Clone(s.State)}
	if !slices.ContainsFunc(m.aside, func(o *DamagedError) bool { return o.Part == d.Part && o.Key == d.Key && bytes.Equal(o.Raw, d.Raw) }) {
		m.aside = append(m.aside, d)
	}
	return Record{Part: s.Part, Key: s.Key}, d
}

// Save implements Store.
func (m *Memory) Save(_ context.Context, batch []Record) (late []Late, err error) {
	for i := range batch {
		if err := batch[i].Validate(); err != nil {
			return nil, err
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, r := range batch {
		if fence := m.records[place{r.Part, ""}]; r.Term < fence.Term {
			late = append(late, Late{r, fence.Term, fence.Count})
			continue
		}
		at := place{r.Part, r.Key}
		old, there := m.records[at]
		switch {
		case there && r.Before(&old.Record):
			late = append(late, Late{r, old.Term, old.Count})
		case r.State == nil:
			delete(m.records, at)
		default:
			r.State = append([]byte{}, r.State...)
			m.records[at] = stored{r, r.sum()}
		}
	}
	return late, nil
}

// Scan implements Store.
func (m *Memory) Scan(_ context.Context, part uint16, each func(r Record, err error) error) error {
	m.mu.Lock()
	var list []stored
	for at, s := range m.records {
		if at.part == part {
			list = append(list, s)
		}
	}
	m.mu.Unlock()
	slices.SortFunc(list, func(a, b stored) int { return strings.Compare(a.Key, b.Key) })
	for _, s := range list {
		m.mu.Lock()
		r, err := m.check(s)
		m.mu.Unlock()
		if err := each(r, err); err != nil {
			return err
		}
	}
	return nil
}

// Aside implements Store.
func (m *Memory) Aside(_ context.Context, each func(d *DamagedError) error) error {
	m.mu.Lock()
	list := slices.Clone(m.aside)
	m.mu.Unlock()
	slices.SortStableFunc(list, func(a, b *DamagedError) int {
		return cmp.Or(cmp.Compare(a.Part, b.Part), strings.Compare(a.Key, b.Key))
	})
	for _, d := range list {
		if err := each(d); err != nil {
			return err
		}
	}
	return nil
}

// Close implements Store.
func (m *Memory) Close() error { return nil }
