package codec

import (
	"bytes"
	"encoding"
	"fmt"
	"maps"
	"reflect"
	"unsafe"

	"gamed/internal/wire"
)

// A type needs both a marshaler and its unmarshaler to be stored with them.
type (
	binaryMarshaler interface {
		encoding.BinaryMarshaler
		encoding.BinaryUnmarshaler
	}
	textMarshaler interface {
		encoding.TextMarshaler
		encoding.TextUnmarshaler
	}
)

// marshaler encodes a type with the type's own methods.
type marshaler struct {
	typ       reflect.Type
	hasBinary bool
	hasText   bool
}

func marshalerOf(t reflect.Type) (m marshaler, ok bool) {
	m = marshaler{
		typ:       t,
		hasBinary: hasOwnMethods(t, reflect.TypeFor[binaryMarshaler]()),
		hasText:   hasOwnMethods(t, reflect.TypeFor[textMarshaler]()),
	}
	return m, m.hasBinary || m.hasText
}

// hasOwnMethods reports whether *t implements an interface that none of its embedded fields does. A struct that embeds time.Time inherits
// MarshalBinary, which would lose the struct's other fields.
func hasOwnMethods(t, methods reflect.Type) bool {
	if t.Kind() == reflect.Struct {
		for f := range t.Fields() {
			if f.Anonymous && (f.Type.Implements(methods) || reflect.PointerTo(f.Type).Implements(methods)) {
				return false
			}
		}
	}
	return reflect.PointerTo(t).Implements(methods)
}

// IsMarshaled reports whether values of a type are encoded with its marshaler.
//
// Numbers, strings and bytes never are. Their value is exact, and a reader could not tell a marshaled string from one that was stored
// before the type had a marshaler.
func IsMarshaled(t reflect.Type, use Use) bool {
	if _, ok := marshalerOf(t); !ok || use == Message || t == timeType {
		return false
	}
	if t.Kind() == reflect.Slice || t.Kind() == reflect.Array {
		return t.Elem().Kind() != reflect.Uint8
	}
	return t.Kind() == reflect.Struct || t.Kind() == reflect.Map
}

// compileMarshaled compiles a type for which IsMarshaled is true. The msgpack type of a value tells how to read it:
//
//	bin        MarshalBinary, which is preferred
//	str        MarshalText
//	empty map  the zero value, which many libraries cannot marshal
//	otherwise  field by field, as gamed 0.1.0 wrote it, or a version of the game whose type had no marshaler
func (m *compiler) compileMarshaled(c *Codec, t reflect.Type) {
	own, _ := marshalerOf(t)
	legacy := m.compileLegacy(t)
	c.init = legacy.init
	c.check = legacy.check
	c.legacy = legacy

	c.write = func(b []byte, p unsafe.Pointer, _ int) []byte {
		switch v := reflect.NewAt(t, p); {
		case v.Elem().IsZero():
			return wire.AppendMap(b, 0)
		case own.hasBinary:
			return wire.AppendBin(b, own.marshalBinary(v))
		default:
			return wire.AppendStr(b, own.marshalText(v))
		}
	}

	c.read = func(cur *reader, p unsafe.Pointer) error {
		const emptyMap = 0x80
		if cur.Peek() == emptyMap {
			cur.Skip()
			return nil
		}

		isBin := cur.isAtBin()
		switch data, ok := cur.Text(); {
		case !ok:
			return legacy.read(cur, p)
		case isBin:
			return own.unmarshalBinary(reflect.NewAt(t, p), data)
		default:
			return own.unmarshalText(reflect.NewAt(t, p), data)
		}
	}
}

// compileLegacy returns the codec that a type would have without its marshaler. If it would have none, reading fails.
func (m *compiler) compileLegacy(t reflect.Type) *Codec {
	legacy := &Codec{typ: t}
	before := maps.Clone(m.codecs)
	if m.compileByKind(legacy, t) != nil {
		m.codecs = before // the new codecs may refer to the one that failed
		return &Codec{typ: t, read: func(*reader, unsafe.Pointer) error { return wantError("a marshaled " + t.String()) }}
	}

	if t == addrType {
		legacy.read = m.legacyAddrReader()
	}
	return legacy
}

// marshalBinary marshals what v points to. It panics on an error, which rolls back the handler that made the value.
func (m marshaler) marshalBinary(v reflect.Value) []byte {
	data, err := v.Interface().(binaryMarshaler).MarshalBinary()
	m.panicOnError(err)
	return data
}

// marshalText is marshalBinary for text. A type without MarshalText becomes base64.
func (m marshaler) marshalText(v reflect.Value) string {
	if !m.hasText {
		return strictBase64.EncodeToString(m.marshalBinary(v))
	}
	text, err := v.Interface().(textMarshaler).MarshalText()
	m.panicOnError(err)
	return string(text)
}

func (m marshaler) panicOnError(err error) {
	if err != nil {
		panic(fmt.Sprintf("game: marshal %s: %v", m.typ, err))
	}
}

// unmarshalBinary passes a copy of data, because the caller reuses its buffer and not every library copies what it retains.
func (m marshaler) unmarshalBinary(v reflect.Value, data []byte) error {
	if !m.hasBinary {
		return wantError("a " + m.typ.String() + " as text")
	}
	return m.describeError(v.Interface().(binaryMarshaler).UnmarshalBinary(bytes.Clone(data)))
}

func (m marshaler) unmarshalText(v reflect.Value, text []byte) error {
	if m.hasText {
		return m.describeError(v.Interface().(textMarshaler).UnmarshalText(bytes.Clone(text)))
	}

	data, err := strictBase64.AppendDecode(nil, text)
	if err != nil {
		return m.describeError(err)
	}
	return m.unmarshalBinary(v, data)
}

func (m marshaler) describeError(err error) error {
	if err == nil {
		return nil
	}
	return wantError(fmt.Sprintf("a valid %s (%v)", m.typ, err))
}
