// Package delta encodes and applies the payloads of the push "sync", which keep a client's copy of a room's view (the state that the client
// may see) up to date. docs/reference/protocol.md describes them.
//
//	chunks, err := differ.Diff(old, view) // in the room; old is nil for a client that has nothing
//	changed, err := mirror.Take(chunk)    // in the client, for each chunk
package delta

import (
	"bytes"
	"cmp"
	"fmt"
	"hash/crc32"
	"math"
	"slices"
	"unicode/utf8"

	"gamed/internal/base/knob"
	"gamed/internal/wire"
	"gamed/protocol"
)

// Event is the event name of the pushes that carry deltas, and of the call with which a client asks for the whole view. Marker is a key in
// the reply to "join": if it is present, such pushes follow.
const (
	Event  = "sync"
	Marker = ".sync"
)

const (
	maxView        = 4 << 20                  // bytes
	maxChunkValues = protocol.MaxValues - 100 // the rest is for the frame and the payload's other keys
	manyEntries    = 16                       // changes in a list or map with more entries are encoded as rows; see rowGroup
	minRowObjects  = 3                        // rows are also used if at least this many objects in a list or map have changed
	maxGroupRows   = 128
	maxRowBytes    = 128 // of the values in one row
	maxRowValues   = 16
)

// maxChunkBytes limits the changes in one push, unless one text is longer.
var maxChunkBytes = knob.New("delta: bytes in a push", 16<<10, 32)

// View is an encoded value. Its bytes never change.
type View struct {
	Bytes []byte
	// Version is a checksum, not a counter. So a node that takes over a room need not know the previous node's numbering, and members with
	// equal views can share pushes.
	Version uint32
}

// VersionOf returns the version of a view with these bytes.
func VersionOf(b []byte) uint32 { return crc32.ChecksumIEEE(b) }

// Differ compares views. It reuses its buffers. The zero value is ready to use.
type Differ struct {
	path    path
	changes []byte
	ends    []changeEnd
	entries []entry // a stack: the entries of the lists and maps that are being compared
	row     row
}

// path is the encoded keys and indexes that lead to a value.
type path struct {
	steps []byte
	count int
}

func (p path) child(e entry, index int) path {
	if e.key == nil {
		return path{wire.AppendUint(p.steps, uint64(index)), p.count + 1}
	}
	return path{wire.AppendStr(p.steps, e.key), p.count + 1}
}

func (p path) appendEncoded(b []byte) []byte {
	return append(wire.AppendArray(b, p.count), p.steps...)
}

// changeEnd says where a change ends in Differ.changes, and how many values it has.
type changeEnd struct{ at, values int }

// entry is an element of a list, whose key is nil, or a pair of a map.
type entry struct{ key, value []byte }

// compareKeys orders the keys of a map: short keys first. A row (see rowGroup) identifies a map entry by its position in this order.
func compareKeys[T string | []byte](a, b T) int {
	return cmp.Or(cmp.Compare(len(a), len(b)), bytes.Compare([]byte(a), []byte(b)))
}

// Diff returns the payloads that turn the view old into now. If old is nil, they have the whole view.
func (d *Differ) Diff(old, now *View) (chunks [][]byte, err error) {
	if len(now.Bytes) > maxView {
		return nil, fmt.Errorf("the view (the state synced to a client) has %d bytes, the limit is %d: "+
			"sync only what that player needs, such as nearby objects", len(now.Bytes), maxView)
	}

	d.changes = d.changes[:0]
	d.ends = d.ends[:0]
	if old == nil {
		d.emitWholeValue(now.Bytes)
	} else {
		d.diffValues(old.Bytes, now.Bytes)
	}

	clear(d.entries[:cap(d.entries)]) // they would keep old views in memory
	for start, ends := 0, d.ends; len(ends) > 0 || chunks == nil; {
		n, end := changesThatFit(ends, start)
		chunk := append(wire.AppendArray(payloadHeader(old, now, len(chunks), n < len(ends)), n), d.changes[start:end]...)
		if err := wire.CheckPayload(chunk, protocol.MaxGame+1+protocol.MaxID+len(Event)); err != nil {
			return nil, fmt.Errorf("the view (the state synced to a client) is limited to 12 levels of nesting, and strings of 120 KiB: %w", err)
		}
		chunks = append(chunks, chunk)
		start = end
		ends = ends[n:]
	}
	return chunks, nil
}

// changesThatFit returns how many changes go into the next push, and where they end.
func changesThatFit(ends []changeEnd, start int) (n, end int) {
	end = start
	for values := 0; n < len(ends); n++ {
		values += ends[n].values
		if n > 0 && (values > maxChunkValues || maxChunkBytes.IsExceeded(ends[n].at-start)) {
			break
		}
		end = ends[n].at
	}
	return n, end
}

// payloadHeader returns the beginning of a push's payload, up to and including its last key, "changes". The caller appends the value.
func payloadHeader(old, now *View, chunkIndex int, hasMore bool) []byte {
	b := append(make([]byte, 0, 128), 0x82) // a short map has the number of its keys in its first byte
	key := func(name string) []byte {
		b[0]++
		return wire.AppendStr(b, name)
	}
	if old != nil {
		b = wire.AppendUint(key("from"), uint64(old.Version))
	}

	b = wire.AppendUint(wire.AppendStr(b, "to"), uint64(now.Version))
	if chunkIndex > 0 {
		b = wire.AppendUint(key("part"), uint64(chunkIndex))
	}
	if hasMore {
		b = wire.AppendBool(key("more"), true)
	}
	return wire.AppendStr(b, "changes")
}

// beginChange starts a change with the given number of elements, of which the first is the current path. finishChange finishes it.
func (d *Differ) beginChange(elements int) {
	d.changes = d.path.appendEncoded(wire.AppendArray(d.changes, elements))
}

func (d *Differ) finishChange(valueCount int) {
	d.ends = append(d.ends, changeEnd{len(d.changes), 2 + d.path.count + valueCount})
}

// pushContainerEntries pushes the entries of a list or map on the stack. ok is false for other values, and for a map whose keys are not all
// strings.
func (d *Differ) pushContainerEntries(value []byte) (entries []entry, isMap, ok bool) {
	c := wire.NewCursor(value)
	first := len(d.entries)
	n, isMap := c.Map()
	ok = isMap
	if !isMap {
		n, ok = c.Array()
	}

	for ; n > 0 && ok; n-- {
		var e entry
		if isMap {
			e.key, ok = c.Text()
		}
		e.value, _ = c.Raw()
		d.entries = append(d.entries, e)
	}

	entries = d.entries[first:]
	if isMap {
		slices.SortFunc(entries, func(a, b entry) int { return compareKeys(a.key, b.key) })
	}
	return entries, isMap, ok
}

// pushEntriesOfBoth pushes the entries of two values on the stack. isSameKind is true if both are lists, or both are maps.
func (d *Differ) pushEntriesOfBoth(old, now []byte) (before, after []entry, isMap, isSameKind bool) {
	before, wasMap, wasOpened := d.pushContainerEntries(old)
	after, isMap, isOpened := d.pushContainerEntries(now)
	return before, after, isMap, wasOpened && isOpened && wasMap == isMap
}

// restorePathAndStack returns to a path and a height of the stack.
func (d *Differ) restorePathAndStack(at path, stackHeight int) {
	d.path = at
	d.entries = d.entries[:stackHeight]
}

// emitWholeValue sends a value as it is. A list or map that is too large for one push is sent empty, and then entry by entry.
func (d *Differ) emitWholeValue(value []byte) {
	at := d.path
	start := len(d.changes)
	defer d.restorePathAndStack(at, len(d.entries))

	d.beginChange(2)
	var values int
	d.changes, values = appendCompacted(d.changes, value)
	if values+at.count < maxChunkValues && !maxChunkBytes.IsExceeded(len(value)) {
		d.finishChange(values)
		return
	}

	entries, isMap, ok := d.pushContainerEntries(value)
	if !ok {
		d.finishChange(values)
		return
	}

	d.changes = d.changes[:start]
	if isMap {
		d.emitWholeValue([]byte{0x80})
	} else {
		d.emitWholeValue([]byte{0x90})
	}

	for i, e := range entries {
		d.path = at.child(e, i)
		d.emitWholeValue(e.value)
	}
}

// appendCompacted copies a value and counts the values in it. A float gets 32 bits if that is exact.
func appendCompacted(b, value []byte) (_ []byte, values int) {
	for c := wire.NewCursor(value); len(c.Rest()) > 0; values++ {
		rest := c.Rest()
		f, isFloat := c.Float()
		if isFloat && isShortFloat(f) {
			b = wire.AppendFloat32(b, float32(f))
			continue
		}
		if !isFloat && !skipHeaderOrScalar(&c) {
			return append(b, rest...), values // malformed: Diff's check reports it
		}
		b = append(b, rest[:len(rest)-len(c.Rest())]...)
	}
	return b, values
}

// isShortFloat reports whether f surely keeps its value as a float32, also in JSON, where a float32 has fewer digits.
func isShortFloat(f float64) bool {
	if math.Abs(f) < 4096 {
		f *= 16
	}
	return f == math.Trunc(f) && math.Abs(f) <= 1<<24
}

// skipHeaderOrScalar moves past the header of a list or map, or past any other value.
func skipHeaderOrScalar(c *wire.Cursor) bool {
	if _, ok := c.Map(); ok {
		return true
	}
	_, ok := c.Array()
	return ok || c.Skip()
}

// diffValues adds the changes between two values at the current path.
func (d *Differ) diffValues(old, now []byte) {
	if bytes.Equal(old, now) {
		return
	}

	at := d.path
	start := len(d.changes)
	count := len(d.ends)
	defer d.restorePathAndStack(at, len(d.entries))

	before, after, isMap, ok := d.pushEntriesOfBoth(old, now)
	if ok {
		d.diffAlignedEntries(d.alignAndEmitDeletions(before, after, isMap), after)
	}

	if !ok || len(d.ends)-count > manyEntries && len(d.changes)-start > len(now) {
		d.path = at
		d.changes = d.changes[:start]
		d.ends = d.ends[:count]
		d.emitWholeValue(now)
	}
}

// alignAndEmitDeletions emits a deletion for each entry of before that is gone. It returns the old entries, aligned so that each is at the
// index of its counterpart in after. An entry that is new in after gets a nil value.
func (d *Differ) alignAndEmitDeletions(before, after []entry, isMap bool) []entry {
	at := d.path
	first := len(d.entries)
	remove := func(e entry, index int) {
		d.path = at.child(e, index)
		d.beginChange(1)
		d.finishChange(0)
		d.path = at
	}

	if removed := len(before) - len(after); removed > 0 && !isMap { // the elements of a common suffix move up, and need not be sent
		end := len(after)
		for end > 0 && bytes.Equal(before[end-1+removed].value, after[end-1].value) {
			end--
		}
		for range removed {
			remove(entry{}, end)
		}
		return slices.Delete(before, end, end+removed)
	}

	for _, e := range after { // in a list all keys are equal
		for len(before) > 0 && compareKeys(before[0].key, e.key) < 0 {
			remove(before[0], 0)
			before = before[1:]
		}
		if len(before) > 0 && bytes.Equal(before[0].key, e.key) {
			d.entries = append(d.entries, before[0])
			before = before[1:]
		} else {
			d.entries = append(d.entries, entry{})
		}
	}

	for _, e := range before {
		remove(e, 0)
	}
	return d.entries[first:]
}

// diffAlignedEntries compares aligned entries. It emits the row groups last, because a row identifies its entry by position, and the
// positions include newly added entries.
func (d *Differ) diffAlignedEntries(before, after []entry) {
	at := d.path
	// Rows identify map entries by their sorted position, so they need ASCII keys: programming languages sort other characters differently.
	hasRows := areRowsShorter(before, after) && !slices.ContainsFunc(after, func(e entry) bool {
		return slices.ContainsFunc(e.key, func(c byte) bool { return c >= utf8.RuneSelf })
	})
	var groups []rowGroup
	for i, e := range after {
		if bytes.Equal(before[i].value, e.value) {
			continue
		}
		d.row = row{fields: d.row.fields[:0], values: d.row.values[:0], path: d.row.path}
		if hasRows && d.tryDiffAsRow(before[i].value, e.value, path{d.row.path[:0], 0}) {
			groups = d.addRowToGroup(groups, i)
			continue
		}
		d.path = at.child(e, i)
		d.diffValues(before[i].value, e.value)
	}

	d.path = at
	for _, group := range groups {
		d.beginChange(3)
		d.changes = append(wire.AppendArray(d.changes, group.count), group.fields...)
		d.changes = append(wire.AppendArray(d.changes, group.rows*(1+group.count)), group.values...)
		d.finishChange(2 + len(group.fields) + group.rows*(1+group.count))
	}
}

// areRowsShorter reports whether the changes in a list or map are shorter as rows (see rowGroup): it is large, or several objects in it
// have changed. Without rows, each changed field would repeat its whole path.
func areRowsShorter(before, after []entry) bool {
	if len(after) > manyEntries {
		return true
	}

	changedObjects := 0
	for i, e := range after {
		c := wire.NewCursor(before[i].value)
		if _, isObject := c.Map(); isObject && !bytes.Equal(before[i].value, e.value) {
			changedObjects++
		}
	}
	return changedObjects >= minRowObjects
}

// row holds the small values that have changed in one entry of a list or map, such as the x and y of one object.
type row struct {
	fields []byte // their paths from the entry
	values []byte
	count  int
	path   []byte // memory for tryDiffAsRow
}

// rowGroup encodes, as one change, the rows of several entries in which the same fields have changed. It names the fields once, so an
// object that moves costs one byte more than its coordinates.
type rowGroup struct {
	row
	rows, lastIndex int // lastIndex is the index of the last row's entry
}

// tryDiffAsRow puts the differences between old and now into d.row. It returns false unless only a few small values have changed, and none
// was added or removed.
func (d *Differ) tryDiffAsRow(old, now []byte, at path) (fitsInRow bool) {
	if bytes.Equal(old, now) {
		return true
	}
	defer d.restorePathAndStack(d.path, len(d.entries))

	before, after, _, ok := d.pushEntriesOfBoth(old, now)
	if r := &d.row; !ok {
		var values int
		r.values, values = appendCompacted(r.values, now)
		r.fields = at.appendEncoded(r.fields)
		r.path = at.steps
		r.count++
		isSmall := values == 1 && r.count <= maxRowValues && len(r.values) <= maxRowBytes
		return old != nil && isSmall && len(r.fields) <= maxRowBytes
	}

	if !slices.EqualFunc(before, after, func(a, b entry) bool { return bytes.Equal(a.key, b.key) }) {
		return false
	}

	for i, e := range after {
		if !d.tryDiffAsRow(before[i].value, e.value, at.child(e, i)) {
			return false
		}
	}
	return true
}

// addRowToGroup adds d.row to a group with the same fields. It looks only at the last groups, or rows that all differ would take quadratic
// time.
func (d *Differ) addRowToGroup(groups []rowGroup, entryIndex int) []rowGroup {
	first := max(len(groups)-manyEntries, 0)
	i := slices.IndexFunc(groups[first:], func(group rowGroup) bool {
		return group.rows < maxGroupRows && bytes.Equal(group.fields, d.row.fields)
	})
	if i < 0 {
		i = len(groups) - first
		groups = append(groups, rowGroup{fields: bytes.Clone(d.row.fields), count: d.row.count})
	}

	group := &groups[first+i]
	group.values = append(wire.AppendUint(group.values, uint64(entryIndex-group.lastIndex)), d.row.values...)
	group.rows++
	group.lastIndex = entryIndex
	return groups
}
