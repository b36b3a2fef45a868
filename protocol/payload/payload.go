// Package payload encodes and decodes the values in calls, replies and pushes.
//
// Games and the Go client share it: client.Payload is an alias of [Payload], and game.Payload converts to it. No method modifies a Payload,
// so goroutines may share one. A [Fields] is not safe for concurrent use.
package payload

import (
	"errors"
	"fmt"
	"reflect"

	"github.com/vmihailenco/msgpack/v5"

	"gamed/internal/part/codec"
	"gamed/internal/wire"
)

// Payload is an encoded value: msgpack, or JSON as it came from a client. Use it as a handler's argument or as a field for a value that the
// game only forwards, or whose type depends on another field. [Encode] creates one.
type Payload []byte

// Encode encodes a value as a client would receive it. nil becomes an empty map, and a Payload is returned unchanged. Encode panics if the
// value cannot be sent to clients, such as a channel.
func Encode(v any) Payload { return codec.Encode(v, codec.Message) }

// FromJSON converts one JSON value. A number without a fraction and an exponent becomes an integer. FromJSON fails if the text is
// malformed, or exceeds the limits of [Payload.Check].
func FromJSON(text []byte) (Payload, error) { return wire.AppendFromJSON(nil, text) }

// Check returns an error unless p is one well-formed value within [protocol.MaxValues] and [protocol.MaxDepth]. Use it for a value that
// clients must be able to send, such as a document that grows with each edit. Compare its length with [protocol.MaxFrameIn] too.
func (p Payload) Check() error {
	b, err := wire.Normalize(p)
	if err != nil {
		return err
	}
	return wire.Check(b)
}

// Clone returns a copy. Use it to retain a payload after the handler has returned.
func (p Payload) Clone() Payload { return append(Payload(nil), p...) }

// Decode reads the payload into the value that v points to. The keys of a map are the names of a struct's fields in snake case, as package
// game describes. A field without a key keeps its value. Decode fails if the payload is malformed, or a value has the wrong type.
func (p Payload) Decode(v any) error {
	b, err := wire.Normalize(p)
	if err != nil {
		return fmt.Errorf("payload: %w", err)
	}
	if len(b) == 0 {
		b = wire.AppendNil(nil)
	}

	malformed := wire.Check(b)
	if malformed != nil && !errors.Is(malformed, wire.ErrValues) { // a synchronized state may have more values than a frame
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
	if err := msgpack.Unmarshal(b, v); err != nil { // for targets such as any, for which package codec has no decoder
		return fmt.Errorf("payload: %w", err)
	}
	return nil
}

// Fields reads the payload as a map, key by key. An empty or nil payload counts as an empty map. If a key is duplicated, the last value
// wins. If the payload is not a map, [Fields.Err] reports it.
func (p Payload) Fields() Fields {
	b, err := wire.Normalize(p)
	if err != nil {
		return Fields{err: fmt.Errorf("payload: %w", err)}
	}
	if len(b) == 0 || (len(b) == 1 && b[0] == 0xc0) {
		return Fields{}
	}

	cur := wire.NewCursor(b)
	if _, ok := cur.Map(); !ok {
		return Fields{err: errors.New("payload: want a map")}
	}
	return Fields{encoded: b}
}

// With returns a copy of a map with one more key. It returns p itself if p has the key already, or is not a map. Both p and value must be
// msgpack, as produced by [Encode].
func (p Payload) With(key string, value Payload) Payload {
	cur := wire.NewCursor(p)
	n, isMap := cur.Map()
	if fields := (Fields{encoded: p}); !isMap && len(p) > 0 || fields.Has(key) {
		return p
	}
	b := wire.AppendMap(make([]byte, 0, len(p)+20), n+1)
	b = append(b, cur.Rest()...)
	return append(wire.AppendStr(b, key), value...)
}

// Fields reads the values of a map by key. A key that is missing or has the wrong type gives the zero value. Fields remembers the first
// such error, so read all values and then check Err:
//
//	f := p.Fields()
//	name, bid := f.Text("name"), f.IntOr("bid", 1)
//	if err := f.Err(); err != nil {
//		return nil, err
//	}
type Fields struct {
	encoded []byte
	err     error
}

// Err returns the first error: a missing key, a wrong type, or a payload that is not a map.
func (f *Fields) Err() error { return f.err }

// Has reports whether the key exists and its value is not nil.
func (f *Fields) Has(key string) bool {
	v := f.Raw(key)
	return len(v) > 0 && v[0] != 0xc0
}

// Raw returns a value as it is encoded, or nil if the key is missing, which is not an error. The result may share the payload's bytes.
func (f *Fields) Raw(key string) (value Payload) {
	cur := wire.NewCursor(f.encoded)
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

// Int reads an integer. It also accepts a float without a fraction, up to 2⁵³, because some engines write all numbers as floats.
func (f *Fields) Int(key string) int64 {
	return readField(f, key, "a whole number", (*wire.Cursor).Int)
}

func readField[T any](f *Fields, key, want string, next func(*wire.Cursor) (T, bool)) T {
	v, ok := next(new(wire.NewCursor(f.Raw(key))))
	if !ok && f.err == nil {
		f.err = fmt.Errorf("%s: want %s", key, want)
	}
	return v
}

// IntOr is Int, but returns absent if the key is missing or its value is nil.
func (f *Fields) IntOr(key string, absent int64) int64 {
	if !f.Has(key) {
		return absent
	}
	return f.Int(key)
}

// Text reads a string, or bytes as a string.
func (f *Fields) Text(key string) string {
	return string(readField(f, key, "text", (*wire.Cursor).Text))
}

// Bool reads true or false.
func (f *Fields) Bool(key string) bool {
	return readField(f, key, "true or false", (*wire.Cursor).Bool)
}

// List returns the items of a list as they are encoded.
func (f *Fields) List(key string) []Payload {
	return readField(f, key, "a list", func(*wire.Cursor) (list []Payload, ok bool) {
		err := f.Raw(key).Decode(&list)
		return list, err == nil && f.Has(key)
	})
}
