package delta

import (
	"bytes"
	"errors"
	"maps"
	"slices"

	"gamed/internal/wire"
)

// ErrGap means that a push does not follow from the previous ones. The client must request the full view.
var ErrGap = errors.New("sync: a push is missing")

// Path leads from the view to a value: a string is a key, an int is an index. An empty path is the whole view.
type Path = []any

// Mirror is a client's copy of a view. The zero value has none yet.
type Mirror struct {
	root            any // map[string]any, []any, or []byte: any other value, encoded
	version         string
	chunks          [][]any // the changes of a sync whose last chunk has not come yet
	pendingVersions string  // the versions that they lead from and to
}

// HasView reports whether a full view has been received.
func (m *Mirror) HasView() bool { return m.root != nil }

// View returns the view as msgpack, or nil if there is none yet.
func (m *Mirror) View() []byte { return encode(nil, m.root) }

// Take applies the payload of a push, which must have passed wire.Check. It returns the paths of the values that have changed. They are
// nil if more chunks are expected, or if the payload is that of a game's own event with the name "sync".
func (m *Mirror) Take(payload []byte) (changed []Path, err error) {
	p, _ := decode(new(wire.NewCursor(bytes.Clone(payload)))).(map[string]any)
	changes, isSync := p["changes"].([]any)
	to, hasVersion := p["to"].([]byte)
	if !isSync || !hasVersion {
		return nil, nil
	}

	chunkIndex := max(decodeIndex(p["part"]), 0)
	from, isDifference := p["from"].([]byte)
	versions := string(from) + string(to)
	if chunkIndex == 0 {
		m.chunks = nil
		m.pendingVersions = versions
	}
	if chunkIndex != len(m.chunks) || m.pendingVersions != versions || isDifference && string(from) != m.version {
		return nil, ErrGap
	}

	m.chunks = append(m.chunks, changes)
	if p["more"] != nil {
		return nil, nil
	}

	changes = slices.Concat(m.chunks...)
	m.chunks = nil
	m.version = ""

	for _, change := range changes {
		elements, _ := change.([]any)
		if changed, err = m.applyChange(changed, elements); err != nil {
			return nil, err
		}
	}

	m.version = string(to)
	if !isDifference {
		return []Path{{}}, nil
	}
	return changed, nil
}

// applyChange executes one change, and adds its paths to changed.
func (m *Mirror) applyChange(changed []Path, change []any) ([]Path, error) {
	if len(change) == 0 || len(change) > 3 {
		return nil, ErrGap
	}

	at := decodePath(change[0])
	if len(change) == 1 && len(at) == 0 { // the view itself cannot be deleted
		return nil, ErrGap
	}

	if len(change) < 3 {
		var value any
		if len(change) == 2 {
			value = change[1]
		}
		return append(changed, at), setOrDelete(&m.root, at, value)
	}

	parent := m.root
	for _, step := range at {
		parent = child(parent, step)
	}

	entries, _ := parent.(map[string]any)
	keys := slices.SortedFunc(maps.Keys(entries), compareKeys)
	fields, _ := change[1].([]any)
	rows, _ := change[2].([]any)
	for index := 0; len(rows) > len(fields); rows = rows[1+len(fields):] {
		index += decodeIndex(rows[0])
		var step any = index
		if index >= 0 && index < len(keys) {
			step = keys[index]
		}
		for i, field := range fields {
			changed = append(changed, slices.Concat(at, Path{step}, decodePath(field)))
			if err := setOrDelete(&m.root, changed[len(changed)-1], rows[1+i]); err != nil {
				return nil, err
			}
		}
	}
	return changed, nil
}

// child returns an entry of a map or list, or nil.
func child(parent, step any) any {
	entries, _ := parent.(map[string]any)
	if key, isKey := step.(string); isKey {
		return entries[key]
	}
	if list, _ := parent.([]any); step.(int) >= 0 && step.(int) < len(list) {
		return list[step.(int)]
	}
	return nil
}

// setOrDelete sets the value at a path, or deletes it if value is nil.
func setOrDelete(target *any, at Path, value any) error {
	if len(at) == 0 {
		*target = value
		return nil
	}

	inner := child(*target, at[0])
	if err := setOrDelete(&inner, at[1:], value); err != nil {
		return err
	}

	entries, isMap := (*target).(map[string]any)
	list, isList := (*target).([]any)
	key, isKey := at[0].(string)
	switch index, isIndex := at[0].(int); {
	case isMap && isKey && inner == nil:
		delete(entries, key)
	case isMap && isKey:
		entries[key] = inner
	case !isList || !isIndex:
		return ErrGap
	case index == len(list) && inner != nil:
		*target = append(list, inner)
	case index < 0 || index >= len(list):
		return ErrGap
	case inner == nil:
		*target = slices.Delete(list, index, index+1)
	default:
		list[index] = inner
	}
	return nil
}

func decodePath(v any) Path {
	steps, _ := v.([]any)
	at := make(Path, len(steps))
	for i, step := range steps {
		raw, _ := step.([]byte)
		if key, isKey := new(wire.NewCursor(raw)).Text(); isKey {
			at[i] = string(key)
		} else {
			at[i] = decodeIndex(step)
		}
	}
	return at
}

// decodeIndex returns an index, or -1 if v is none.
func decodeIndex(v any) int {
	raw, _ := v.([]byte)
	if n, ok := new(wire.NewCursor(raw)).Uint(); ok && n <= maxView {
		return int(n)
	}
	return -1
}

func decode(c *wire.Cursor) any {
	if n, ok := c.Array(); ok {
		list := make([]any, n)
		for i := range list {
			list[i] = decode(c)
		}
		return list
	}

	start := *c
	if n, ok := c.Map(); ok {
		entries := make(map[string]any, n)
		for key, isText := []byte(nil), true; n > 0 && isText; n-- {
			if key, isText = c.Text(); isText {
				entries[string(key)] = decode(c)
			} else {
				ok = false
			}
		}
		if ok {
			return entries
		}
	}

	*c = start
	raw, _ := c.Raw()
	return raw
}

func encode(b []byte, v any) []byte {
	switch v := v.(type) {
	case []any:
		b = wire.AppendArray(b, len(v))
		for _, element := range v {
			b = encode(b, element)
		}
	case map[string]any:
		b = wire.AppendMap(b, len(v))
		for _, key := range slices.Sorted(maps.Keys(v)) {
			b = encode(wire.AppendStr(b, key), v[key])
		}
	case []byte:
		b = append(b, v...)
	}
	return b
}

// PendingChunks returns how many chunks of an incomplete sync have come.
func (m *Mirror) PendingChunks() int { return len(m.chunks) }
