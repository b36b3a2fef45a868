package part

// MaxEntryBytes limits all tables and boards of one room together. An entry counts with its key, its value, the table's name and 16 bytes.
// A handler that exceeds the limit is rolled back, and its caller gets invalid.
//
// That is enough for a board of a million players with the longest names.
const MaxEntryBytes = 128 << 20

// Entry is one row of a table or board.
type Entry struct {
	Key   string
	Score int64
	Value []byte // read-only
}

// Entries is the keyed state of a room, on which game.Table and game.Board are built. The server saves each entry individually, and rolls
// back the changes of a handler that fails. The name of a table must not contain NUL, nor begin with a dot.
type Entries interface {
	Get(table, key string) (Entry, bool)
	Put(table string, e Entry)
	Delete(table, key string)
	// Clear deletes all entries of a table.
	Clear(table string)
	Len(table string) int
	// Each calls f until it returns false: with the highest score first, and with equal scores in the order of their keys.
	Each(table string, f func(Entry) bool)
	// Range returns at most n entries in that order, from a rank on. Both must be at least 1.
	Range(table string, rank, n int) []Entry
	// Rank is the position of a key in that order, from 1. It is 0 if there is no such entry.
	Rank(table, key string) int
	// Bytes is the size of all tables; see MaxEntryBytes.
	Bytes() int
	// HasEdits reports whether the handler has changed an entry.
	HasEdits() bool
}

// MirrorTable has one entry, the value of crowd.Mirror. gamed 0.2 stored a room's shared value there, so games can still read that.
const MirrorTable = ".shared"

// StoreMirrored sets what crowd.Mirrored returns in this room. It does not retain value.
func (c *Context) StoreMirrored(value Payload) {
	c.Entries.Put(MirrorTable, Entry{Value: value.Clone()})
}
