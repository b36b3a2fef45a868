package codec

import (
	"bytes"
	"reflect"
	"slices"
	"strings"

	"gamed/internal/wire"
)

// Merge preserves unknown fields. It copies the keys that this version of a game does not know from a saved value to the next one.
//
//	saved  as another version wrote it
//	known  what this version writes for saved
//	next   what it writes after its handler
//
// A key that is in saved but not in known is unknown. It stays in its struct for as long as the struct exists, at any depth.
func Merge(dst, saved, known, next []byte) []byte {
	switch {
	case bytes.Equal(known, next):
		return append(dst, saved...)
	case bytes.Equal(saved, known):
		return append(dst, next...)
	}

	ofSaved := pairsOf(saved)
	ofKnown := pairsOf(known)
	ofNext := pairsOf(next)
	if ofSaved != nil && ofKnown != nil && ofNext != nil {
		return mergePairs(dst, ofSaved, ofKnown, ofNext)
	}

	savedItems := itemsOf(saved)
	knownItems := itemsOf(known)
	nextItems := itemsOf(next)
	if nextItems != nil && len(savedItems) == len(knownItems) {
		dst = wire.AppendArray(dst, len(nextItems))
		for i, from := range matchItems(knownItems, nextItems) {
			if from < 0 {
				dst = append(dst, nextItems[i]...)
			} else {
				dst = Merge(dst, savedItems[from], knownItems[from], nextItems[i])
			}
		}
		return dst
	}
	return append(dst, next...)
}

// pair is a key of a map and its encoded value.
type pair struct {
	key   string
	value []byte
}

// pairsOf returns nil if b is not a map.
func pairsOf(b []byte) []pair {
	c := wire.NewCursor(b)
	n, ok := c.Map()
	if !ok {
		return nil
	}

	pairs := make([]pair, n)
	for i := range pairs {
		key, _ := c.Text()
		pairs[i].key = string(key)
		pairs[i].value, _ = c.Raw()
	}
	return pairs
}

func appendPairs(dst []byte, pairs []pair) []byte {
	dst = wire.AppendMap(dst, len(pairs))
	for _, p := range pairs {
		dst = append(wire.AppendStr(dst, p.key), p.value...)
	}
	return dst
}

// itemsOf returns nil if b is not a list.
func itemsOf(b []byte) (items [][]byte) {
	c := wire.NewCursor(b)
	n, ok := c.Array()
	if ok {
		items = make([][]byte, n)
	}
	for i := range items {
		items[i], _ = c.Raw()
	}
	return items
}

func byKey(pairs []pair) map[string][]byte {
	values := make(map[string][]byte, len(pairs))
	for _, p := range pairs {
		values[p.key] = p.value
	}
	return values
}

func mergePairs(dst []byte, saved, known, next []pair) []byte {
	inSaved := byKey(saved)
	inKnown := byKey(known)
	inNext := byKey(next)

	for i, p := range next {
		if inSaved[p.key] != nil && inKnown[p.key] != nil {
			next[i].value = Merge(nil, inSaved[p.key], inKnown[p.key], p.value)
		}
	}

	for _, p := range saved {
		if inKnown[p.key] == nil && inNext[p.key] == nil {
			next = append(next, p)
		}
	}
	return appendPairs(dst, next)
}

// matchItems returns for each item of a list its index before the handler, or -1 for a new item. The handler may have sorted the list, or
// removed items from it. An item is recognized, in this order:
//
//  1. if it has not changed,
//  2. by its field id, or else by its first field,
//  3. by its index, unless that field is an id or a text. Then it is another item.
func matchItems(before, after [][]byte) []int {
	from := slices.Repeat([]int{-1}, len(after))
	isTaken := make([]bool, len(before))
	for _, identity := range []func([]byte) []byte{func(item []byte) []byte { return item }, identityValue} {
		free := map[string][]int{}
		for i, item := range before {
			if id := string(identity(item)); !isTaken[i] && id != "" {
				free[id] = append(free[id], i)
			}
		}

		for _, isMoved := range []bool{false, true} { // among equal items, prefer the one at the same index
			for i, item := range after {
				id := string(identity(item))
				at, isThere := slices.BinarySearch(free[id], i)
				if isMoved {
					at = 0
					isThere = len(free[id]) > 0
				}
				if from[i] < 0 && isThere {
					from[i] = free[id][at]
					isTaken[free[id][at]] = true
					free[id] = slices.Delete(free[id], at, at+1)
				}
			}
		}
	}

	for i := range min(len(before), len(after)) {
		if from[i] < 0 && !isTaken[i] && mayBeSameItem(before[i], after[i]) {
			from[i] = i
		}
	}
	return from
}

// identityField returns the field by which an item is recognized; the zero pair if it has no fields.
func identityField(item []byte) pair {
	pairs := append(pairsOf(item), pair{})
	return pairs[max(slices.IndexFunc(pairs, func(p pair) bool { return p.key == "id" }), 0)]
}

func identityValue(item []byte) []byte { return identityField(item).value }

// mayBeSameItem reports whether an item may be the one that had its index before.
func mayBeSameItem(before, after []byte) bool {
	label := identityField(after)
	_, isText := new(wire.NewCursor(label.value)).Text()
	isName := isText || strings.HasSuffix("_"+label.key, "_id")
	return !isName || bytes.Equal(identityValue(before), label.value)
}

// versionKey is the first key in the saved state of a struct whose version is 2 or higher. Its value is the version. No field can have this
// name by accident.
const versionKey = ".version"

// InsertVersion adds the number of its version to the saved struct at b[start:], in place.
func InsertVersion(b []byte, start, version int) []byte {
	cursor := wire.NewCursor(b[start:])
	fields, _ := cursor.Map()
	var buffer [32]byte
	header := wire.AppendInt(wire.AppendStr(wire.AppendMap(buffer[:0], fields+1), versionKey), int64(version))
	return slices.Replace(b, start, len(b)-len(cursor.Rest()), header...)
}

// CutVersion undoes InsertVersion. A value without a number has the version 1.
func (c *Codec) CutVersion(b []byte) (rest []byte, version int) {
	cur := wire.NewCursor(b)
	fields, isMap := cur.Map()
	if key, _ := cur.Text(); !isMap || string(key) != versionKey || c.typ.Kind() != reflect.Struct {
		return b, 1
	}
	n, _ := cur.Int()
	return append(wire.AppendMap(nil, fields-1), cur.Rest()...), int(n)
}

// WithoutChanged returns the saved struct b without the fields that were removed or changed their type between the codecs old and c.
func (c *Codec) WithoutChanged(b []byte, old *Codec) []byte {
	return appendPairs(nil, slices.DeleteFunc(pairsOf(b), func(p pair) bool {
		before := old.fieldIndex([]byte(p.key), 0)
		now := c.fieldIndex([]byte(p.key), 0)
		return before >= 0 && (now < 0 || c.fields[now].typ != old.fields[before].typ)
	}))
}
