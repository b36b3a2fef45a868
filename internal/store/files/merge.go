package files

import (
	"bytes"
	"encoding/binary"
	"io"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"gamed/internal/store"
	"gamed/internal/store/state"
)

// changeMerger is the merge operator for the states of entities. A write adds a change to its key, and reads nothing. Pebble merges the
// changes of a key when it reads or compacts them.
//
// Pebble records the merger's name in the directory, and rejects a directory with another name. So a new name keeps old and new formats
// apart.
var changeMerger = &pebble.Merger{Name: "gamed.changes.2", Merge: func(_, change []byte) (pebble.ValueMerger, error) {
	return &merger{bytes.Clone(change)}, nil
}}

// storedChange is one change of an entity's state, as a value in Pebble. It names the version that it follows, so that a missing change is
// detected. Changes can get lost: Pebble mistakes a bad record in its MANIFEST for a torn write, and opens without the tables listed after
// it. A later change would then be applied to an older state, and produce a state that never existed.
type storedChange struct {
	isWhole          bool
	follows, version store.Version
	edits            []byte // an encoded state.Change
}

// The first byte of a storedChange.
const (
	wholeState = 'w'
	someEdits  = 'e'
	malformed  = 0xc1
)

var noEdits = state.AppendEdits(nil, nil)

func appendChangeHeader(b []byte, isWhole bool, follows, version store.Version) []byte {
	if isWhole {
		return appendVersion(append(b, wholeState), version)
	}
	return appendVersion(appendVersion(append(b, someEdits), follows), version)
}

func appendVersion(b []byte, v store.Version) []byte {
	return binary.AppendUvarint(binary.AppendUvarint(b, v.Term), v.Count)
}

// cutVersion reads a version. rest is nil if b does not begin with one.
func cutVersion(b []byte) (v store.Version, rest []byte) {
	for _, field := range [...]*uint64{&v.Term, &v.Count} {
		value, n := binary.Uvarint(b)
		if n <= 0 {
			return store.Version{}, nil
		}
		*field = value
		b = b[n:]
	}
	return v, b
}

// parseChange decodes a storedChange, whose edits alias b.
func parseChange(b []byte) (c storedChange, ok bool) {
	if len(b) == 0 || b[0] != wholeState && b[0] != someEdits {
		return c, false
	}

	c.isWhole = b[0] == wholeState
	b = b[1:]
	if !c.isWhole {
		c.follows, b = cutVersion(b)
	}
	c.version, c.edits = cutVersion(b)
	return c, c.edits != nil
}

// merger has copies of the changes of one entity, the newest first.
type merger [][]byte

// MergeOlder implements pebble.ValueMerger.
func (m *merger) MergeOlder(change []byte) error {
	*m = append(*m, bytes.Clone(change))
	return nil
}

// MergeNewer implements pebble.ValueMerger. It may be slow, because only an iterator that goes backwards calls it.
func (m *merger) MergeNewer(change []byte) error {
	*m = slices.Insert(*m, 0, bytes.Clone(change))
	return nil
}

// Finish implements pebble.ValueMerger. An error would stop all flushes. So if the changes do not fit together, their bytes are kept after
// a damage marker, and only this entity is damaged.
func (m *merger) Finish(bool) ([]byte, io.Closer, error) {
	if len(*m) == 1 {
		return (*m)[0], nil, nil
	}

	slices.Reverse(*m)
	if joined, ok := joinChanges(*m); ok {
		return joined, nil, nil
	}
	return append([]byte{malformed}, slices.Concat(*m...)...), nil, nil
}

// joinChanges merges several storedChanges into one, the oldest first. It keeps the deletions of sections unless the result is whole.
func joinChanges(values [][]byte) (joined []byte, ok bool) {
	first, ok := parseChange(values[0])
	version := first.version
	bodies := append(make([][]byte, 0, len(values)), first.edits)
	for _, value := range values[1:] {
		next, isParsed := parseChange(value)
		switch {
		case isParsed && next.version == version: // a duplicate from a retried Save
		case isParsed && next.follows == version:
			version = next.version
			bodies = append(bodies, next.edits)
		default:
			return nil, false
		}
	}

	edits, err := state.NetEdits(bodies)
	if first.isWhole {
		edits = slices.DeleteFunc(edits, state.Edit.Deletes)
	}
	return state.AppendEdits(appendChangeHeader(nil, first.isWhole, first.follows, version), edits), ok && err == nil
}
