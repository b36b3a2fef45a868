// Package keyed holds the keyed tables and leaderboards of a room: entries that are persisted individually.
//
//	s.Put("wins", part.Entry{Key: "ann", Score: 7}) // by the room's handler
//	s.Commit(change)                                // after the handler; or s.Undo() if it failed
//
// Each entry is a section of the room's state. So one more point in a leaderboard of 100,000 players sends one entry to the copies.
package keyed

import (
	"iter"
	"slices"
	"strings"

	"gamed/internal/base/sched"
	"gamed/internal/part"
	"gamed/internal/room/smallmap"
	"gamed/internal/store/state"
	"gamed/internal/wire"
)

// Set holds the tables of one room. It implements part.Entries. The zero value is empty. It is not safe for concurrent use.
type Set struct {
	tables smallmap.Map[string, *sortedTable]
	edits  []edit // the running handler's edits, oldest first
	bytes  int
}

// edit remembers how to undo a Put, a Delete or a Clear.
type edit struct {
	table, key string
	old        *part.Entry // nil: there was none
	cleared    *sortedTable
}

// Get implements part.Entries.
func (s *Set) Get(name, key string) (part.Entry, bool) {
	if t := s.tables.Get(name); t != nil {
		if e := t.byKey.Get(key); e != nil {
			return *e, true
		}
	}
	return part.Entry{}, false
}

// Put implements part.Entries.
func (s *Set) Put(name string, e part.Entry) {
	e.Key = strings.Clone(e.Key) // a player's name may be part of a message's buffer
	s.edits = append(s.edits, edit{table: name, key: e.Key, old: s.setOrDeleteEntry(name, e.Key, &e)})
}

// Delete implements part.Entries.
func (s *Set) Delete(name, key string) {
	if old := s.setOrDeleteEntry(name, key, nil); old != nil {
		s.edits = append(s.edits, edit{table: name, key: old.Key, old: old})
	}
}

// Clear implements part.Entries.
func (s *Set) Clear(name string) {
	if t := s.tables.Get(name); t != nil {
		s.tables.Delete(name)
		s.edits = append(s.edits, edit{table: name, cleared: t})
		s.bytes -= t.bytes
	}
}

// Range implements part.Entries.
func (s *Set) Range(name string, rank, n int) []part.Entry {
	if t := s.tables.Get(name); t != nil {
		return t.entriesInRange(rank-1, n)
	}
	return nil
}

// Names returns the names of the tables that have entries.
func (s *Set) Names() iter.Seq[string] { return s.tables.Keys() }

// Len implements part.Entries.
func (s *Set) Len(name string) int {
	if t := s.tables.Get(name); t != nil {
		return t.byKey.Len()
	}
	return 0
}

// Bytes implements part.Entries.
func (s *Set) Bytes() int { return s.bytes }

// Rank implements part.Entries.
func (s *Set) Rank(name, key string) int {
	t := s.tables.Get(name)
	if t == nil || t.byKey.Get(key) == nil {
		return 0
	}
	page, rank, _ := t.findPosition(t.byKey.Get(key))
	for _, p := range t.pages[:page] {
		rank += len(p)
	}
	return rank + 1
}

// Each implements part.Entries. It looks up the next entry at each step, so that f may change the table.
func (s *Set) Each(name string, f func(part.Entry) bool) {
	e := s.tables.Get(name).entryAfter(nil)
	for e != nil && f(*e) {
		e = s.tables.Get(name).entryAfter(e)
	}
}

// setOrDeleteEntry sets the entry of a key, or deletes it if e is nil. It returns the entry that was there.
func (s *Set) setOrDeleteEntry(tableName, key string, e *part.Entry) (old *part.Entry) {
	t := s.tables.Get(tableName)
	if t == nil {
		if e == nil {
			return nil
		}
		t = &sortedTable{}
		s.tables.Put(tableName, t)
	}

	s.bytes -= t.bytes
	old = t.byKey.Get(key)
	if old != nil {
		t.remove(old)
		t.bytes -= entryBytes(tableName, old)
	}
	if e != nil {
		t.insert(e)
		t.bytes += entryBytes(tableName, e)
	}

	s.bytes += t.bytes
	if t.byKey.Len() == 0 {
		s.tables.Delete(tableName)
	}
	return old
}

// entryBytes is about the length of an entry's section with its name, in bytes.
func entryBytes(name string, e *part.Entry) int { return len(name) + len(e.Key) + len(e.Value) + 16 }

// HasEdits reports whether there is something to commit or undo.
func (s *Set) HasEdits() bool { return len(s.edits) > 0 }

// Undo rolls back to the entries of the last Commit.
func (s *Set) Undo() {
	for _, e := range slices.Backward(s.edits) {
		if e.cleared != nil { // the later edits are undone, so the table is empty again
			s.tables.Put(e.table, e.cleared)
			s.bytes += e.cleared.bytes
		} else {
			s.setOrDeleteEntry(e.table, e.key, e.old)
		}
	}
	s.edits = nil
}

// Commit adds the entries that were put or deleted to a change.
func (s *Set) Commit(c *state.Change) {
	for _, edit := range s.edits {
		if edit.cleared != nil { // what was put afterwards has an edit of its own
			deleteTableSections(c, edit.table, edit.cleared)
		} else if e, ok := s.Get(edit.table, edit.key); ok {
			recordEntry(c, edit.table, &e)
		} else {
			c.Delete(sectionName(edit.table, edit.key))
		}
	}
	s.edits = nil
}

// Reset deletes all tables, also on the copies.
func (s *Set) Reset(c *state.Change) {
	for name, t := range s.tables.All() {
		deleteTableSections(c, name, t)
	}
	*s = Set{}
}

func deleteTableSections(c *state.Change, name string, t *sortedTable) {
	for key := range t.byKey.Keys() {
		c.Delete(sectionName(name, key))
	}
}

// Record adds all entries to a change.
func (s *Set) Record(c *state.Change) {
	for name, t := range s.tables.All() {
		for _, e := range t.byKey.All() {
			recordEntry(c, name, e)
		}
	}
}

func sectionName(name, key string) string { return state.EntryPrefix + name + "\x00" + key }

func recordEntry(c *state.Change, name string, e *part.Entry) {
	var buf [128]byte
	c.Put(sectionName(name, e.Key), append(wire.AppendInt(buf[:0], e.Score), e.Value...))
}

// Load reads the entries in a saved state, and retains their bytes. It returns how many were corrupt.
func (s *Set) Load(sections state.Sections) (damaged int) {
	for id, b := range sched.Range(sections) {
		id, isEntry := strings.CutPrefix(id, state.EntryPrefix)
		if !isEntry {
			continue
		}
		name, key, hasKey := strings.Cut(id, "\x00")
		c := wire.NewCursor(b)
		if score, ok := c.Int(); ok && hasKey {
			s.setOrDeleteEntry(name, key, &part.Entry{Key: key, Score: score, Value: c.Rest()})
		} else {
			damaged++
		}
	}
	return damaged
}
