// Package state holds the state of an entity as named byte sections, and encodes changes of them for copies, other nodes and the store.
//
//	var c state.Change
//	c.Put("g", snapshot)                  // on the owner, while it handles a message
//	c.Delete("m/ann")
//	b := c.Append(nil)
//	err := packed.Apply(b)                // on the node with the copy
//
// Everything that one message changed is one [Change]. A copy applies it atomically, so it never has half of a message.
package state

import (
	"errors"
	"slices"
	"strings"
	"unsafe"

	"gamed/internal/base/sched"
	"gamed/internal/wire"
)

// Sections is an entity's whole state: values by name.
type Sections map[string][]byte

// HasPrefix reports whether the name of a section begins with prefix.
func (s Sections) HasPrefix(prefix string) bool {
	for name := range sched.Range(s) {
		if strings.HasPrefix(name, prefix) {
			return true
		}
	}
	return false
}

// Change is a list of sections to set, extend or delete. The zero value is empty. It can be reused after Reset.
type Change struct {
	count int
	pairs []byte // pairs of name and value; nil: delete, an array of one: extend

	patched     []byte // the first patchedUpTo bytes of pairs, with patches instead of values; see Replace
	patchedUpTo int

	measured *int // if set, Put only adds the section's size to it; see Measure
}

// SectionOverhead is about how many bytes a section takes in a map, besides its name and value.
const SectionOverhead = 80

// Measure returns about how many bytes the sections that record puts take on a copy. It copies none of them.
func Measure(record func(*Change)) (bytes int) {
	record(&Change{measured: &bytes})
	return bytes
}

// Footprint returns about how many bytes the sections take in memory.
func (s Sections) Footprint() (bytes int) {
	for name, value := range s {
		bytes += SectionOverhead + len(name) + len(value)
	}
	return bytes
}

// Reset empties the change.
func (c *Change) Reset() {
	c.count = 0
	c.patchedUpTo = 0
	c.pairs = c.pairs[:0]
	c.patched = c.patched[:0]
	if cap(c.pairs) > 1<<20 {
		c.pairs = nil
		c.patched = nil
	}
}

// Empty reports whether the change changes nothing.
func (c *Change) Empty() bool { return c.count == 0 }

// Put sets a section. It copies name and value.
func (c *Change) Put(name string, value []byte) {
	if c.measured != nil {
		*c.measured += SectionOverhead + len(name) + len(value)
		return
	}

	c.count++
	c.pairs = wire.AppendBin(wire.AppendStr(c.pairs, name), value)
}

// Extend appends to a section. One that does not exist counts as empty.
func (c *Change) Extend(name string, value []byte) {
	c.count++
	c.pairs = wire.AppendBin(wire.AppendArray(wire.AppendStr(c.pairs, name), 1), value)
}

// Grow makes room for n more bytes, so that the following calls need not allocate.
func (c *Change) Grow(n int) { c.pairs = slices.Grow(c.pairs, n) }

// Delete removes a section.
func (c *Change) Delete(name string) {
	c.count++
	c.pairs = wire.AppendNil(wire.AppendStr(c.pairs, name))
}

// Len returns the length of the encoded change in bytes, without its header.
func (c *Change) Len() int { return len(c.pairs) }

// AddEncoded adds the edits of an encoded change, which must be well formed.
func (c *Change) AddEncoded(b []byte) {
	cur := wire.NewCursor(b)
	n, _ := cur.Uint()
	c.count = c.count + int(n)
	c.pairs = append(c.pairs, cur.Rest()...)
}

// Compact drops the edits that a later one overwrites, without allocating new memory for the values. The change must have no patches, and
// extend nothing.
func (c *Change) Compact() {
	lastIndex := map[string]int{}
	cur := wire.NewCursor(c.pairs)
	for i := range c.count {
		name, _, _, _ := readEdit(&cur)
		lastIndex[string(name)] = i
	}

	cur = wire.NewCursor(c.pairs)
	c.pairs = c.pairs[:0]
	for i := range c.count {
		rest := cur.Rest()
		if name, _, _, _ := readEdit(&cur); lastIndex[string(name)] == i {
			c.pairs = append(c.pairs, rest[:len(rest)-len(cur.Rest())]...)
		}
	}
	c.count = len(lastIndex)
}

// Edit is what a change does to one section. Its name and value alias the change.
type Edit struct {
	Name   string
	Action Action
	Value  []byte
}

// Deletes reports whether the edit removes its section.
func (e Edit) Deletes() bool { return e.Action == Deletes }

// Edits returns the net effect of a change that extends nothing: the last edit of each section, sorted by name.
func (c *Change) Edits() []Edit {
	edits := make([]Edit, c.count)
	cur := wire.NewCursor(c.pairs)
	for i := range edits {
		name, value, action, _ := readEdit(&cur)
		edits[i] = newEdit(name, value, action)
	}
	return lastEditPerSection(edits)
}

// NetEdits is Edits for encoded changes, the oldest first. Its error is ErrFormat.
func NetEdits(changes [][]byte) ([]Edit, error) {
	count := 0
	for _, b := range changes {
		c := wire.NewCursor(b)
		n, _ := c.Uint()
		count += int(min(n, uint64(len(b))))
	}

	edits := make([]Edit, 0, count)
	for _, b := range changes {
		if err := forEachEdit(b, func(name, value []byte, action Action) { edits = append(edits, newEdit(name, value, action)) }); err != nil {
			return nil, err
		}
	}
	return lastEditPerSection(edits), nil
}

func newEdit(name, value []byte, action Action) Edit {
	return Edit{Name: unsafe.String(unsafe.SliceData(name), len(name)), Action: action, Value: value}
}

// lastEditPerSection keeps the last edit of each section. It is fastest for a few sorted runs.
func lastEditPerSection(edits []Edit) []Edit {
	slices.SortStableFunc(edits, func(a, b Edit) int { return strings.Compare(a.Name, b.Name) })
	slices.Reverse(edits) // CompactFunc keeps the first
	edits = slices.CompactFunc(edits, func(a, b Edit) bool { return a.Name == b.Name })
	slices.Reverse(edits)
	return edits
}

// AppendEdits encodes edits that set or delete as a change.
func AppendEdits(dst []byte, edits []Edit) []byte {
	size := maxHeaderBytes
	for _, e := range edits {
		size += len(e.Name) + len(e.Value) + 2*maxHeaderBytes
	}

	c := Change{pairs: wire.AppendUint(slices.Grow(dst, size), uint64(len(edits)))}
	for _, e := range edits {
		if e.Deletes() {
			c.Delete(e.Name)
		} else {
			c.Put(e.Name, e.Value)
		}
	}
	return c.pairs
}

// Append encodes the change.
func (c *Change) Append(dst []byte) []byte {
	return append(wire.AppendUint(dst, uint64(c.count)), c.pairs...)
}

// Change returns the change that makes s from an empty state. Equal sections make the same change.
func (s Sections) Change() *Change {
	names := make([]string, 0, len(s))
	size := 0
	for name, value := range sched.Range(s) {
		names = append(names, name)
		size += len(name) + len(value) + 2*maxHeaderBytes
	}

	slices.Sort(names)
	c := &Change{pairs: make([]byte, 0, size)}
	for _, name := range names {
		c.Put(name, s[name])
	}
	return c
}

// maxHeaderBytes is the longest header of an encoded name or value, in bytes.
const maxHeaderBytes = 5

// Sections returns the sections that a change sets. They alias the change, so it must not be reset while they are in use.
func (c *Change) Sections() Sections {
	s := make(Sections, c.count)
	cur := wire.NewCursor(c.pairs)
	for range c.count {
		if name, value, action, ok := readEdit(&cur); ok && action == Puts {
			s[string(name)] = value
		}
	}
	return s
}

// ErrFormat is the error for a malformed change.
var ErrFormat = errors.New("state: malformed change")

// Apply applies an encoded change. If it returns an error, s has not changed.
func (s Sections) Apply(change []byte) error {
	hasPatches := false
	if err := forEachEdit(change, func(_, _ []byte, action Action) { hasPatches = hasPatches || action == patches }); err != nil {
		return err
	}
	if hasPatches {
		return ErrPatches
	}

	return forEachEdit(change, func(name, value []byte, action Action) {
		switch action {
		case Deletes:
			delete(s, string(name))
		case Extends: // append may write behind the old value, but never changes it
			s[string(name)] = append(s[string(name)], value...)
		default:
			s[string(name)] = append([]byte{}, value...)
		}
	})
}

// Action is what a change does to a section.
type Action uint8

// The actions.
const (
	Puts Action = iota
	Deletes
	Extends // appends to it
	patches // only between an owner and its followers; see Change.Replace
)

func forEachEdit(encoded []byte, each func(name, value []byte, action Action)) error {
	c := wire.NewCursor(encoded)
	n, ok := c.Uint()
	if !ok || n > uint64(len(encoded)) {
		return ErrFormat
	}

	for range n {
		name, value, action, ok := readEdit(&c)
		if !ok {
			return ErrFormat
		}
		each(name, value, action)
	}

	if len(c.Rest()) > 0 {
		return ErrFormat
	}
	return nil
}

// readEdit reads one section of a change.
func readEdit(c *wire.Cursor) (name, value []byte, action Action, ok bool) {
	if name, ok = c.Text(); !ok {
		return nil, nil, 0, false
	}
	if c.Nil() {
		return name, nil, Deletes, true
	}

	if n, isArray := c.Array(); isArray {
		action = Extends
		if n == 2 && c.Nil() {
			action = patches
		} else if n != 1 {
			return nil, nil, 0, false
		}
	}

	value, ok = c.Text()
	return name, value, action, ok
}
