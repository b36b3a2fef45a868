package part

import (
	"errors"
	"fmt"
	"reflect"

	"github.com/vmihailenco/msgpack/v5"

	"gamed/internal/codec"
	"gamed/protocol"
)

// Payload is one encoded value: msgpack, or JSON text as it came from a client (protocol.TaggedJSON). The cluster checked it with
// protocol.Check when it came in.
type Payload []byte

// Clone returns a copy. Use it to keep a payload after the handler has returned.
func (p Payload) Clone() Payload { return append(Payload(nil), p...) }

// Decode reads the payload into what v points to. The keys of a map are the names of a struct's fields in snake case, as package game
// describes. A field without a key keeps its value.
func (p Payload) Decode(v any) error {
	b, err := protocol.Normalize(p)
	if err != nil {
		return fmt.Errorf("payload: %w", err)
	}
	if len(b) == 0 {
		b = protocol.AppendNil(nil)
	}

	malformed := protocol.Check(b)
	if malformed != nil && !errors.Is(malformed, protocol.ErrValues) { // a synchronized state may have more values than a frame
		return fmt.Errorf("payload: %w", malformed)
	}

	if to := reflect.ValueOf(v); to.Kind() == reflect.Pointer && !to.IsNil() {
		if c, err := codec.For(to.Type().Elem(), codec.Own); err == nil && c.CanRead() {
			_, err = codec.ReadAny(c, b, to, codec.Public)
			return err
		}
	}

	if malformed != nil {
		return fmt.Errorf("payload: %w: decode it into a struct", malformed)
	}
	if err := msgpack.Unmarshal(b, v); err != nil { // into any, which has no type that a codec could be made for
		return fmt.Errorf("payload: %w", err)
	}
	return nil
}

// Fields reads the payload as a map. An empty or nil payload counts as an empty map. If a key comes twice, the last value counts.
func (p Payload) Fields() Fields {
	b, err := protocol.Normalize(p)
	if err != nil {
		return Fields{err: fmt.Errorf("payload: %w", err)}
	}
	if len(b) == 0 || (len(b) == 1 && b[0] == 0xc0) {
		return Fields{}
	}

	cur := protocol.NewCursor(b)
	if _, ok := cur.Map(); !ok {
		return Fields{err: errors.New("payload: want a map")}
	}
	return Fields{encoded: b}
}

// Fields reads the values of a map by key. It remembers the first error, so read all values and then check Err.
type Fields struct {
	encoded []byte
	err     error
}

// Err is the first error: a missing key, a wrong type, or a payload that is not a map.
func (f *Fields) Err() error { return f.err }

// Has reports whether the key exists and is not nil.
func (f *Fields) Has(key string) bool {
	v := f.Raw(key)
	return len(v) > 0 && v[0] != 0xc0
}

// Raw returns the value as it is encoded, nil when the key is missing.
func (f *Fields) Raw(key string) (value Payload) {
	cur := protocol.NewCursor(f.encoded)
	for n, _ := cur.Map(); n > 0; n-- {
		k, isText := cur.Text()
		if !isText {
			cur.Skip()
		}
		if v, ok := cur.Raw(); ok && isText && string(k) == key {
			value = v
		}
	}
	return value
}

// Int reads a whole number. It also accepts a float without a fraction, up to 2⁵³, because some engines write all numbers as floats.
func (f *Fields) Int(key string) int64 {
	return readField(f, key, "a whole number", (*protocol.Cursor).Int)
}

func readField[T any](f *Fields, key, want string, next func(*protocol.Cursor) (T, bool)) T {
	v, ok := next(new(protocol.NewCursor(f.Raw(key))))
	if !ok && f.err == nil {
		f.err = fmt.Errorf("%s: want %s", key, want)
	}
	return v
}

// IntOr is Int, but returns absent when the key is missing or nil.
func (f *Fields) IntOr(key string, absent int64) int64 {
	if !f.Has(key) {
		return absent
	}
	return f.Int(key)
}

// Text reads a msgpack str or bin.
func (f *Fields) Text(key string) string {
	return string(readField(f, key, "text", (*protocol.Cursor).Text))
}

// Bool reads true or false.
func (f *Fields) Bool(key string) bool {
	return readField(f, key, "true or false", (*protocol.Cursor).Bool)
}

// List returns the values of an array as they are encoded.
func (f *Fields) List(key string) []Payload {
	return readField(f, key, "a list", func(*protocol.Cursor) (list []Payload, ok bool) {
		err := f.Raw(key).Decode(&list)
		return list, err == nil && f.Has(key)
	})
}

// Map builds a payload that is a map. The keys have the order of the calls:
//
//	c.Reply(NewMap().Text("by", "ann").Int("times", 3))
type Map struct {
	isSent  bool // a payload refers to encoded
	keys    int
	encoded []byte
}

// NewMap starts an empty map.
func NewMap() *Map { return &Map{encoded: make([]byte, 3, 64)} }

func (m *Map) appendKey(k string) {
	if m.isSent { // the number of keys stands in the first bytes, and must not change in the payload
		m.encoded = Payload(m.encoded).Clone()
		m.isSent = false
	}
	m.keys++
	m.encoded = protocol.AppendStr(m.encoded, k)
}

// Int adds a whole number.
func (m *Map) Int(k string, v int64) *Map {
	m.appendKey(k)
	m.encoded = protocol.AppendInt(m.encoded, v)
	return m
}

// Text adds a str.
func (m *Map) Text(k, v string) *Map {
	m.appendKey(k)
	m.encoded = protocol.AppendStr(m.encoded, v)
	return m
}

// Bool adds true or false.
func (m *Map) Bool(k string, v bool) *Map {
	m.appendKey(k)
	m.encoded = protocol.AppendBool(m.encoded, v)
	return m
}

// Raw adds a value that is encoded already. An empty or malformed value is added as nil.
func (m *Map) Raw(k string, p Payload) *Map {
	m.appendKey(k)
	m.encoded = codec.AppendRaw(m.encoded, p)
	return m
}

// Payload returns the map as it is now. Keys that are added later do not change the result.
func (m *Map) Payload() Payload {
	m.isSent = true
	if m.keys < 16 {
		m.encoded[2] = 0x80 | byte(m.keys)
		return m.encoded[2:]
	}
	m.encoded[0] = 0xde
	m.encoded[1] = byte(m.keys >> 8)
	m.encoded[2] = byte(m.keys)
	return m.encoded
}

// WithOffset adds the key offset to a map that lacks it. From the offset in the answer to join, a client knows where to resume.
func (p Payload) WithOffset(offset uint64) Payload {
	return p.With("offset", protocol.AppendUint(make([]byte, 0, 9), offset))
}

// With adds a key to a map that lacks it.
func (p Payload) With(key string, value Payload) Payload {
	cur := protocol.NewCursor(p)
	n, isMap := cur.Map()
	if fields := (Fields{encoded: p}); !isMap && len(p) > 0 || fields.Has(key) {
		return p
	}
	b := protocol.AppendMap(make([]byte, 0, len(p)+20), n+1)
	b = append(b, cur.Rest()...)
	return append(protocol.AppendStr(b, key), value...)
}

// EmptyMap is the payload {}.
var EmptyMap = Payload{0x80}

// PayloadOf makes a payload for a client. It takes a Payload or a *Map as it is, and makes an empty map of nil. A struct becomes a map
// with the names of its fields in snake case. PayloadOf panics on values that cannot be encoded, such as a channel or a function. That
// is a bug in the game, and the message that is being handled fails.
func PayloadOf(v any) Payload { return payloadOf(v, codec.Message) }

// OwnPayloadOf is PayloadOf for another part, which also gets the fields that are hidden from clients.
func OwnPayloadOf(v any) Payload { return payloadOf(v, codec.Own) }

func payloadOf(v any, use codec.Use) Payload {
	switch v := v.(type) {
	case Payload:
		return v
	case *Map:
		return v.Payload()
	case nil:
		return EmptyMap
	}

	c, err := codec.For(reflect.TypeOf(v), use)
	if err != nil {
		panic(fmt.Sprintf("game: encode %T: %v", v, err))
	}
	return codec.AppendAny(c, make([]byte, 0, 64), reflect.ValueOf(v))
}
