// Package smallmap provides a map that allocates nothing for its first entry. Go's map takes 200 to 300 bytes even then. One client can
// keep more than a hundred rooms in memory, and most maps of such a room have one entry.
package smallmap

import (
	"iter"

	"gamed/internal/base/sched"
)

// Map is a map from K to V. The zero value is empty. It must not be copied while it is in use, and is not safe for concurrent use.
type Map[K comparable, V any] struct {
	key       K // of the inline entry
	hasInline bool
	value     V
	others    map[K]V
}

// Len returns the number of entries.
func (m *Map[K, V]) Len() int {
	if m.hasInline {
		return len(m.others) + 1
	}
	return len(m.others)
}

// Get returns the value of a key, or the zero value if the key is missing.
func (m *Map[K, V]) Get(key K) V {
	if m.hasInline && m.key == key {
		return m.value
	}
	return m.others[key]
}

// Put adds or replaces an entry.
func (m *Map[K, V]) Put(key K, value V) {
	switch {
	case m.Len() == 0, m.hasInline && m.key == key:
		*m = Map[K, V]{key: key, hasInline: true, value: value, others: m.others}
	case m.others == nil:
		m.others = map[K]V{key: value}
	default:
		m.others[key] = value
	}
}

// Delete removes a key if it exists.
func (m *Map[K, V]) Delete(key K) {
	if m.hasInline && m.key == key {
		*m = Map[K, V]{others: m.others}
	} else {
		delete(m.others, key)
	}
}

// All yields the entries in no particular order. As with Go's map, the loop may put and delete entries.
func (m *Map[K, V]) All() iter.Seq2[K, V] {
	return func(yield func(K, V) bool) {
		if !m.hasInline || yield(m.key, m.value) {
			sched.Range(m.others)(yield)
		}
	}
}

// Keys is All for the keys alone.
func (m *Map[K, V]) Keys() iter.Seq[K] {
	return func(yield func(K) bool) { m.All()(func(key K, _ V) bool { return yield(key) }) }
}
