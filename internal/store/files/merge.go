package files

import (
	"bytes"
	"io"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"gamed/internal/state"
)

// changeMerger is the merge operator for the states of entities. A write adds an encoded state.Change to its key, and reads nothing. Pebble
// joins the changes of a key when it reads or compacts them.
//
// Pebble notes the name in the directory, and refuses one with another name. So a new name keeps old and new formats apart.
var changeMerger = &pebble.Merger{Name: "gamed.changes.1", Merge: func(_, change []byte) (pebble.ValueMerger, error) {
	return &merger{bytes.Clone(change)}, nil
}}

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

// malformed begins no change: msgpack never uses this byte.
const malformed = 0xc1

// Finish implements pebble.ValueMerger. It keeps the deletions as long as an older change may have their sections.
func (m *merger) Finish(hasOldest bool) ([]byte, io.Closer, error) {
	slices.Reverse(*m)
	edits, err := state.NetEdits(*m)
	if err != nil { // an error would stop all flushes. This way the bytes stay, and only this entity is damaged
		return append([]byte{malformed}, slices.Concat(*m...)...), nil, nil
	}
	if hasOldest {
		edits = slices.DeleteFunc(edits, state.Edit.Deletes)
	}
	return state.AppendEdits(nil, edits), nil, nil
}
