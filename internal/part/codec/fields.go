package codec

import (
	"cmp"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"unicode"
	"unsafe"

	"gamed/internal/wire"
)

// field is a field of a struct.
type field struct {
	*Codec
	name   string
	key    []byte // the name as it is encoded
	alias  string // another key that is read as this field; "": none
	offset uintptr
	limit  limitCheck

	requiredFrom Mode                      // a value without the key is rejected in this mode and in stricter ones
	isEmpty      func(unsafe.Pointer) bool // of a field with omitempty; else nil
	isHidden     bool                      // hidden from clients
}

// Field describes a key that clients see.
type Field struct {
	Name       string
	Type       reflect.Type
	IsOptional bool
}

// Fields returns the keys of a struct in messages for clients; none if the struct cannot be sent.
func Fields(t reflect.Type) (list []Field) {
	if c, err := For(t, Message); err == nil {
		for _, f := range c.fields {
			list = append(list, Field{Name: f.name, Type: f.typ, IsOptional: f.requiredFrom == neverRequired})
		}
	}
	return list
}

// neverRequired is the field.requiredFrom of an optional field.
const neverRequired = ^Mode(0)

func (f *field) isOmittedAsEmpty(p unsafe.Pointer) bool {
	return f.isEmpty != nil && f.isEmpty(unsafe.Add(p, f.offset))
}

// isEmptyFunc returns the test of omitempty for a type, or nil if the type has none.
func isEmptyFunc(t reflect.Type) func(unsafe.Pointer) bool {
	switch kind := t.Kind(); {
	case kind == reflect.String:
		return func(p unsafe.Pointer) bool { return *(*string)(p) == "" }
	case kind == reflect.Slice:
		return func(p unsafe.Pointer) bool { return len(*(*[]byte)(p)) == 0 }
	case kind == reflect.Pointer, kind <= reflect.Float64: // also bool and the integers
		zero := make([]byte, t.Size())
		return func(p unsafe.Pointer) bool { return string(unsafe.Slice((*byte)(p), len(zero))) == string(zero) }
	}
	return nil
}

func (m *compiler) compileStruct(c *Codec, t reflect.Type) error {
	list, err := m.collectFields(t, 0, false)
	if err != nil {
		return err
	}

	var optional []*field
	for i, f := range list {
		c.isWriteOnly = c.isWriteOnly || f.isWriteOnly
		if f.isEmpty != nil {
			optional = append(optional, &list[i])
		}
		if slices.ContainsFunc(list[:i], func(other field) bool { return other.name == f.name }) {
			return fmt.Errorf("two fields of %s have the name %s", t, f.name)
		}
	}

	c.write = func(b []byte, p unsafe.Pointer, depth int) []byte {
		keys := len(list)
		for _, f := range optional {
			if f.isOmittedAsEmpty(p) {
				keys--
			}
		}
		b = wire.AppendMap(b, keys)
		for i := range list {
			if f := &list[i]; !f.isOmittedAsEmpty(p) {
				b = f.write(append(b, f.key...), unsafe.Add(p, f.offset), depth)
			}
		}
		return b
	}

	c.fields = list
	c.read = func(cur *reader, p unsafe.Pointer) error { return c.readFields(cur, p, m.use) }
	c.check = func(p unsafe.Pointer) error {
		for i := range list {
			if err := list[i].validateValue(unsafe.Add(p, list[i].offset)); err != nil {
				return prefixErrorPath(list[i].name, err)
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

	// Drop check and init if no field needs them, so that they cost nothing. In a recursive type, a field whose write function is nil is not
	// compiled yet, so it may still turn out to need check.
	if !slices.ContainsFunc(list, func(f field) bool { return f.limit != nil || f.check != nil || f.write == nil }) {
		c.check = nil
	}
	if !slices.ContainsFunc(list, func(f field) bool { return f.init != nil }) {
		c.init = nil
	}
	return nil
}

// embeddedPrefix, followed by the name of the type, is the key of an embedded struct that has a marshaler. The prefix keeps this key apart
// from the keys of the struct's own fields, which appear in its place in a value that was written without the marshaler.
const embeddedPrefix = "+"

// collectFields returns the fields to encode. Those of an embedded struct count as fields of the struct around it, as in Go.
func (m *compiler) collectFields(t reflect.Type, offset uintptr, isHidden bool) (list []field, err error) {
	for f := range t.Fields() {
		tag := tagsOf(f)
		if m.use != Own { // the result of a task may have tags for the service that it comes from
			if err := tag.validate(f); err != nil {
				return nil, fmt.Errorf("%s.%s: %w", t, f.Name, err)
			}
		}

		tag.isHidden = tag.isHidden || isHidden
		if f.Name == "_" || tag.isHidden && m.use == Message {
			continue
		}

		hasFields := f.Type.Kind() == reflect.Struct && f.Type != timeType
		isEmbedded := hasFields && f.Anonymous && f.Tag.Get("msgpack") == ""
		if isEmbedded && IsMarshaled(f.Type, m.use) {
			tag.name = embeddedPrefix + f.Name
		} else if isEmbedded {
			inner, err := m.collectFields(f.Type, offset+f.Offset, tag.isHidden)
			if err != nil {
				return nil, err
			}
			list = append(list, inner...)
			continue
		}

		next, err := m.compileField(f, tag)
		if err != nil {
			return nil, fmt.Errorf("%s.%s: %w", t, f.Name, err)
		}

		if isEmbedded { // its exported fields are visible also if its type is not
			next.isHidden = tag.isHidden
		}
		next.offset = offset + f.Offset
		list = append(list, next)
	}
	return list, nil
}

var errUnexported = errors.New(`clients cannot get or send an unexported field: export it, or hide it with json:"-"`)

func (m *compiler) compileField(f reflect.StructField, tag fieldTags) (next field, err error) {
	if !f.IsExported() && m.use == Message {
		return next, errUnexported
	}

	next = field{name: tag.name, alias: tag.was, requiredFrom: Strict, isHidden: tag.isHidden || !f.IsExported()}
	if m.use == State { // a renamed field is saved under its first name, so that all versions of the game share it
		next.name = cmp.Or(tag.was, tag.name)
		next.alias = ""
	}

	isPointer := f.Type.Kind() == reflect.Pointer
	next.key = wire.AppendStr(nil, next.name)
	if tag.option == "omitempty" && (isPointer || m.use != State) { // without zeros, Merge would take a saved 0 for an unknown field
		next.isEmpty = isEmptyFunc(f.Type)
	}

	if tag.option == "required" {
		next.requiredFrom = Lenient
	} else if isPointer || tag.option != "" {
		next.requiredFrom = neverRequired
	}

	if text, ok := f.Tag.Lookup("limit"); ok && m.use != State {
		if next.limit, err = parseLimit(text, f.Type); err != nil {
			return next, err
		}
	}

	next.Codec, err = m.compile(f.Type)
	return next, err
}

// readFields reads a map into a struct.
func (c *Codec) readFields(cur *reader, p unsafe.Pointer, use Use) error {
	n, ok := cur.Map()
	if !ok {
		return wantError("a map")
	}

	isRead := append(make([]bool, 0, 64), make([]bool, len(c.fields))...)
	var flattened [][]pair // by the index of an embedded struct
	next := 0
	for range n {
		key, isText := cur.Text()
		if !isText && !cur.Skip() {
			return wire.ErrTruncated
		}

		i := c.fieldIndex(key, next)
		if i < 0 || c.fields[i].isHidden && cur.mode == Public {
			value, ok := cur.Raw()
			if !ok {
				return wire.ErrTruncated
			}
			if owner := c.embeddedOwnerOf(key); owner >= 0 {
				if flattened == nil {
					flattened = make([][]pair, len(c.fields))
				}
				flattened[owner] = append(flattened[owner], pair{key: string(key), value: value})
				continue
			}
			isChosen := cur.mode == Explicit && string(value) != "\xc0"
			if use == State || isChosen || !isZero(value) {
				cur.unknown++
			}
			continue
		}

		f := &c.fields[i]
		next = i + 1
		if cur.Nil() {
			isRead[i] = f.requiredFrom != Lenient && f.mayBeNil()
			continue
		}
		if err := f.read(cur, unsafe.Add(p, f.offset)); err != nil {
			return prefixErrorPath(f.name, err)
		}
		isRead[i] = true
	}

	if err := c.readFlattened(cur.mode, p, flattened, isRead); err != nil {
		return err
	}
	return c.checkRequiredFields(cur.mode, isRead)
}

// embeddedOwnerOf returns the index of the embedded struct with a marshaler that has a field with this key, or -1.
func (c *Codec) embeddedOwnerOf(key []byte) int {
	return slices.IndexFunc(c.fields, func(f field) bool {
		isEmbedded := f.legacy != nil && strings.HasPrefix(f.name, embeddedPrefix)
		return isEmbedded && (f.legacy.fieldIndex(key, 0) >= 0 || f.legacy.embeddedOwnerOf(key) >= 0)
	})
}

// readFlattened reads the embedded structs that were written without their marshalers. If a value has both forms, because Merge has
// carried the old keys over, the marshaled one is newer.
func (c *Codec) readFlattened(mode Mode, p unsafe.Pointer, flattened [][]pair, isRead []bool) error {
	for i, pairs := range flattened {
		f := &c.fields[i]
		isForbidden := f.isHidden && mode == Public
		if pairs == nil || isRead[i] || isForbidden {
			continue
		}

		if _, err := f.decodeAndValidate(appendPairs(nil, pairs), unsafe.Add(p, f.offset), mode); err != nil {
			return err
		}
		isRead[i] = true
	}
	return nil
}

// fieldIndex returns the index of a key's field, or -1. Most clients send the keys in the order of the fields, so the search begins at
// searchFrom.
func (c *Codec) fieldIndex(key []byte, searchFrom int) int {
	for i := range c.fields {
		at := (searchFrom + i) % len(c.fields)
		if f := &c.fields[at]; string(key) == f.name || f.alias != "" && string(key) == f.alias {
			return at
		}
	}
	return -1
}

// isZero reports whether an encoded value is nil, false, 0 or empty.
func isZero(value []byte) bool {
	return len(value) == 1 && strings.IndexByte("\xc0\xc2\x00\xa0\x90\x80", value[0]) >= 0
}

// mayBeNil reports whether nil is a value of the type, and not the lack of one.
func (c *Codec) mayBeNil() bool {
	return c.typ.Kind() == reflect.Slice || c.typ.Kind() == reflect.Map || c.typ == timeType
}

// checkRequiredFields returns the error for the first field that the mode requires and that was not read. isRead is nil if none was.
func (c *Codec) checkRequiredFields(mode Mode, isRead []bool) error {
	for i := range c.fields {
		if f := &c.fields[i]; mode >= f.requiredFrom && (isRead == nil || !isRead[i]) {
			return prefixErrorPath(f.name, wantError("a value"))
		}
	}
	return nil
}

func (f *field) validateValue(p unsafe.Pointer) (err error) {
	if f.limit != nil {
		err = f.limit(p)
	}
	if err == nil && f.check != nil {
		err = f.check(p)
	}
	return err
}

// snakeCase turns a field's name into the one on the wire: RetryMS into retry_ms, PlayerIDs into player_ids.
func snakeCase(name string) string {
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
