package game

import (
	"bytes"
	"fmt"
	"iter"
	"math"
	"strings"

	"gamed/internal/part"
	"gamed/internal/part/codec"
	"gamed/internal/part/typed"
)

func checkTableName(name string) string {
	if strings.HasPrefix(name, ".") || strings.Contains(name, "\x00") {
		panic(fmt.Sprintf("game: table %q: choose a name without NUL that does not begin with a dot", name))
	}
	return name
}

// Table is a room's map whose entries are saved individually. Use it for more than a few hundred entries. It is valid only during the
// handler. A room's tables and boards are limited to 128 MiB in total.
type Table[V any] struct {
	entries part.Entries
	name    string
	codec   *codec.Codec
}

// TableOf returns the room's table of this name, which is initially empty. Always use the same V with a name. TableOf panics if the name
// begins with a dot or contains NUL, or if V cannot be encoded.
func TableOf[V any](c *RoomContext, name string) Table[V] {
	typed.RequireLead(c, "tables")
	return tableOf[V](c.raw(), checkTableName(name))
}

func tableOf[V any](c *part.Context, name string) Table[V] {
	return Table[V]{entries: c.Entries, name: name, codec: typed.MustCodec[V](name, codec.State)}
}

// Get returns a copy of a value. Call Put to save changes to it. The second result is false if the key does not exist.
func (t Table[V]) Get(key string) (V, bool) {
	e, ok := t.entries.Get(t.name, key)
	return t.decodeValue(e), ok
}

func (t Table[V]) decodeValue(e part.Entry) V {
	v, _ := t.decodeEntry(e)
	return v
}

// decodeEntry also reports whether the entry has fields that V lacks.
func (t Table[V]) decodeEntry(e part.Entry) (v V, hasUnknownFields bool) {
	codec.Init(t.codec, &v)
	unknown, err := codec.Read(t.codec, e.Value, &v, codec.Unchecked)
	if err != nil {
		panic(part.Unreadable(fmt.Sprintf("table %s, key %q was saved with another type: %v", t.name, e.Key, err)))
	}
	return v, unknown > 0
}

// Put sets the value of a key. If the room's tables and boards would exceed 128 MiB, the handler is rolled back, and its caller gets
// invalid.
func (t Table[V]) Put(key string, v V) { t.putWithScore(key, 0, v) }

func (t Table[V]) putWithScore(key string, score int64, v V) {
	value := codec.Append(t.codec, nil, &v)
	if e, ok := t.entries.Get(t.name, key); ok {
		if old, hasUnknown := t.decodeEntry(e); hasUnknown {
			value = codec.Merge(nil, e.Value, codec.Append(t.codec, nil, &old), value)
		}
	}
	t.entries.Put(t.name, part.Entry{Key: key, Score: score, Value: bytes.Clone(value)}) // without append's spare capacity
}

// Delete removes a key if it exists.
func (t Table[V]) Delete(key string) { t.entries.Delete(t.name, key) }

// Len returns the number of keys.
func (t Table[V]) Len() int { return t.entries.Len(t.name) }

// All returns the entries in key order. It is safe to call Put and Delete during the iteration.
func (t Table[V]) All() iter.Seq2[string, V] {
	return func(yield func(string, V) bool) {
		t.entries.Each(t.name, func(e part.Entry) bool { return yield(e.Key, t.decodeValue(e)) })
	}
}

// Board is a leaderboard: a table of scores, highest first. Equal scores are ordered by name, and have different ranks. A Board is valid
// only during the handler, and counts towards the limit of [Table].
type Board struct {
	entries part.Entries
	name    string
}

// Place is one line of a Board.
type Place struct {
	Rank  int // from 1; 0: the name is not on the board
	Name  string
	Score int64
}

// Board returns the room's leaderboard of this name, which is initially empty. No table may have the same name. Board panics if the name
// begins with a dot or contains NUL.
func (c *RoomContext) Board(name string) Board {
	typed.RequireLead(c, "boards")
	return Board{c.raw().Entries, checkTableName(name)}
}

// Add adds points, saturating at the limits of int64, and returns the new score.
func (b Board) Add(name string, points int64) int64 {
	e, _ := b.entries.Get(b.name, name)
	score := e.Score + points
	if points > 0 && score < e.Score {
		score = math.MaxInt64
	} else if points < 0 && score > e.Score {
		score = math.MinInt64
	}
	b.Set(name, score)
	return score
}

// Set replaces a score.
func (b Board) Set(name string, score int64) {
	b.entries.Put(b.name, part.Entry{Key: name, Score: score})
}

// Delete removes a name if it exists.
func (b Board) Delete(name string) { b.entries.Delete(b.name, name) }

// Len returns the number of names.
func (b Board) Len() int { return b.entries.Len(b.name) }

// Place returns the rank and the score of a name.
// The best has rank 1, and a name that is not on the board has rank 0.
func (b Board) Place(name string) Place {
	e, _ := b.entries.Get(b.name, name)
	return Place{Rank: b.entries.Rank(b.name, name), Name: name, Score: e.Score}
}

// Top returns the first n places, or all if there are fewer.
func (b Board) Top(n int) []Place { return b.Range(1, n) }

// Range returns n places starting at rank, or fewer at the end of the board.
func (b Board) Range(rank, n int) []Place {
	places := []Place{}
	rank = max(rank, 1)
	if n > 0 {
		for i, e := range b.entries.Range(b.name, rank, n) {
			places = append(places, Place{Rank: rank + i, Name: e.Key, Score: e.Score})
		}
	}
	return places
}

// Around returns the place of a name with up to n places above it and n below; none if the name is not on the board.
func (b Board) Around(name string, n int) []Place {
	rank := b.entries.Rank(b.name, name)
	if rank == 0 {
		return []Place{}
	}
	n = min(max(n, 0), b.Len())
	above := min(n, rank-1)
	return b.Range(rank-above, above+1+n)
}

// Clear removes all names, for example at the end of a season.
func (b Board) Clear() { b.entries.Clear(b.name) }
