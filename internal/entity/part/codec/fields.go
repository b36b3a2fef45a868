package codec

import (
	"fmt"
	"reflect"
	"strings"
	"unicode"
	"unsafe"

	"gamed/protocol"
)

// field is a field of a struct.
type field struct {
	*Codec
	name   string
	key    []byte // the name as it is encoded
	offset uintptr
	limit  limit

	isRequired bool // a message without the key is refused
	isOptional bool // a pointer that is left out when it is nil
}

func (f *field) isOmitted(p unsafe.Pointer) bool {
	return f.isOptional && *(*unsafe.Pointer)(unsafe.Add(p, f.offset)) == nil
}

func (m *compiler) fields(c *Codec, t reflect.Type) error {
	list, err := m.list(t, 0)
	if err != nil {
		return err
	}
	var required uint64 // bit i: list[i] is required
	var optional []*field
	for i, f := range list {
		c.blind = c.blind || f.blind
		if f.isOptional {
			optional = append(optional, &list[i])
		}
		if f.isRequired {
			if i >= 64 {
				return fmt.Errorf("%s.%s: only the first 64 fields can be required", t, f.name)
			}
			required |= 1 << i
		}
		for _, other := range list[:i] {
			if other.name == f.name {
				return fmt.Errorf("two fields of %s have the name %s", t, f.name)
			}
		}
	}
	c.add = func(b []byte, p unsafe.Pointer, depth int) []byte {
		keys := len(list)
		for _, f := range optional {
			if f.isOmitted(p) {
				keys--
			}
		}
		b = protocol.AppendMap(b, keys)
		for i := range list {
			if f := &list[i]; !f.isOmitted(p) {
				b = f.add(append(b, f.key...), unsafe.Add(p, f.offset), depth)
			}
		}
		return b
	}
	c.read = func(cur *protocol.Cursor, p unsafe.Pointer) error { return readFields(list, required, cur, p) }
	c.ifAbsent = missing(list, required)
	c.check = func(p unsafe.Pointer) error {
		for i := range list {
			if err := list[i].checkAt(unsafe.Add(p, list[i].offset)); err != nil {
				return err
			}
		}
		return nil
	}
	c.init = func(p unsafe.Pointer) {
		for i := range list {
			if f := &list[i]; f.init != nil {
				f.init(unsafe.Add(p, f.offset))
			}
		}
	}
	c.trim(list)
	return nil
}

// trim removes the functions that have nothing to do, so that they cost nothing.
func (c *Codec) trim(list []field) {
	checks, inits := false, false
	for _, f := range list {
		isUnfinished := f.add == nil // in a type that contains itself
		hasCheck := f.limit != nil || f.check != nil
		checks = checks || hasCheck || isUnfinished
		inits = inits || f.init != nil
	}
	if !checks {
		c.check = nil
	}
	if !inits {
		c.init = nil
	}
}

// list returns the fields to encode. Those of an embedded struct count as fields of the struct around it, as in Go.
func (m *compiler) list(t reflect.Type, offset uintptr) (list []field, err error) {
	for i := range t.NumField() {
		f := t.Field(i)
		tag, option, _ := strings.Cut(f.Tag.Get("msgpack"), ",")
		if tag == "-" || f.Name == "_" {
			continue
		}
		if hasFields := f.Type.Kind() == reflect.Struct && f.Type != timeType; hasFields && f.Anonymous && tag == "" {
			inner, err := m.list(f.Type, offset+f.Offset)
			if err != nil {
				return nil, err
			}
			list = append(list, inner...)
			continue
		}
		if !f.IsExported() && m.use != State {
			continue
		}
		if tag == "" {
			tag = snake(f.Name)
		}
		e, err := m.compile(f.Type)
		if err != nil {
			return nil, fmt.Errorf("%s.%s: %w", t, f.Name, err)
		}
		next := field{Codec: e, name: tag, key: protocol.AppendStr(nil, tag), offset: offset + f.Offset}
		next.isRequired = option == "required" && m.use == Message
		next.isOptional = option == "omitempty" && f.Type.Kind() == reflect.Pointer
		if text, ok := f.Tag.Lookup("limit"); ok && m.use == Message {
			if next.limit, err = parseLimit(text, f.Type); err != nil {
				return nil, fmt.Errorf("%s.%s: %w", t, f.Name, err)
			}
		}
		list = append(list, next)
	}
	return list, nil
}

// readFields reads a map. Most clients send the keys in the order of the fields, so the search for a field begins behind the last one.
func readFields(list []field, required uint64, cur *protocol.Cursor, p unsafe.Pointer) error {
	n, ok := cur.Map()
	if !ok {
		return want("a map")
	}
	next := 0
	for range n {
		key, isText := cur.Text()
		if !isText && !cur.Skip() {
			return protocol.ErrTruncated
		}
		var f *field
		for i := range list {
			if at := (next + i) % len(list); isText && string(key) == list[at].name {
				f, next = &list[at], at+1
				break
			}
		}
		switch {
		case f == nil:
			if !cur.Skip() {
				return protocol.ErrTruncated
			}
		case cur.Nil(): // a client may send nil for a value that it does not have
		default:
			if err := f.read(cur, unsafe.Add(p, f.offset)); err != nil {
				return at(f.name, err)
			}
			required &^= 1 << (next - 1)
		}
	}
	return missing(list, required)
}

// missing returns the error for the first of the fields in a set, or nil if the set is empty.
func missing(list []field, set uint64) error {
	for i := 0; set != 0; i, set = i+1, set>>1 {
		if set&1 != 0 {
			return at(list[i].name, want("a value"))
		}
	}
	return nil
}

func (f *field) checkAt(p unsafe.Pointer) error {
	if f.limit != nil {
		if err := f.limit(p); err != nil {
			return at(f.name, err)
		}
	}
	if f.check != nil {
		if err := f.check(p); err != nil {
			return at(f.name, err)
		}
	}
	return nil
}

// snake turns a field's name into the one on the wire: RetryMS into retry_ms, PlayerIDs into player_ids.
func snake(name string) string {
	var b strings.Builder
	r := []rune(name)
	for i, c := range r {
		if i > 0 && beginsWord(r, i) {
			b.WriteByte('_')
		}
		b.WriteRune(unicode.ToLower(c))
	}
	return b.String()
}

// beginsWord reports whether name[i] begins a word. After an acronym that is its last capital, as in HTTPServer, but not in IDs.
func beginsWord(name []rune, i int) bool {
	if !unicode.IsUpper(name[i]) || name[i-1] == '_' {
		return false
	}
	rest := name[i+1:]
	startsLowerCase := len(rest) > 0 && unicode.IsLower(rest[0]) && string(rest) != "s"
	return !unicode.IsUpper(name[i-1]) || startsLowerCase
}
