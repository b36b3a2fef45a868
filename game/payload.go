package game

import "gamed/internal/part"

// Payload is one value that is still encoded: msgpack, or JSON as it came from a client. Use it as a handler's argument or as a field
// for a value that the game only passes on, or whose type depends on another field. [Encode] makes one.
type Payload []byte

// Encode makes a payload of a value, as a client would get it. nil becomes an empty map, and a Payload stays as it is. Encode panics if
// clients cannot get the value, such as a channel.
func Encode(v any) Payload { return Payload(part.PayloadOf(v)) }

// Decode reads the payload into what v points to. The keys of a map are the names of a struct's fields in snake case, as the package
// comment describes. A field without a key keeps its value. Decode fails if the payload is malformed, or a value has the wrong type.
func (p Payload) Decode(v any) error { return part.Payload(p).Decode(v) }

// Clone returns a copy. Use it to keep the payload of [OnOther] after the handler has returned.
func (p Payload) Clone() Payload { return Payload(part.Payload(p).Clone()) }

// Fields reads the payload as a map, key by key. An empty or nil payload counts as an empty map. If a key comes twice, the last value
// counts. If the payload is no map, [Fields.Err] says so.
func (p Payload) Fields() Fields { return Fields{raw: part.Payload(p).Fields()} }

// With returns a copy of a map with one more key. It returns p itself if p has the key already, or is no map. Both p and value must be
// msgpack, as [Encode] makes it.
func (p Payload) With(key string, value Payload) Payload {
	return Payload(part.Payload(p).With(key, part.Payload(value)))
}

// Fields reads the values of a map by key. A key that is missing or has the wrong type gives the zero value. Fields remembers the first
// such error, so read all values and then check Err:
//
//	f := payload.Fields()
//	name, bid := f.Text("name"), f.IntOr("bid", 1)
//	if err := f.Err(); err != nil {
//		return nil, err
//	}
type Fields struct{ raw part.Fields }

// Err returns the first error: a missing key, a wrong type, or a payload that is not a map.
func (f *Fields) Err() error { return f.raw.Err() }

// Has reports whether the key exists and its value is not nil.
func (f *Fields) Has(key string) bool { return f.raw.Has(key) }

// Raw returns a value as it is encoded, or nil if the key is missing, which is no error. The result may share the payload's bytes.
func (f *Fields) Raw(key string) Payload { return Payload(f.raw.Raw(key)) }

// Int reads a whole number. It also accepts a float without a fraction, up to 2⁵³, because some engines write all numbers as floats.
func (f *Fields) Int(key string) int64 { return f.raw.Int(key) }

// IntOr is Int, but returns absent if the key is missing or its value is nil.
func (f *Fields) IntOr(key string, absent int64) int64 { return f.raw.IntOr(key, absent) }

// Text reads a string, or bytes as a string.
func (f *Fields) Text(key string) string { return f.raw.Text(key) }

// Bool reads true or false.
func (f *Fields) Bool(key string) bool { return f.raw.Bool(key) }

// List returns the items of a list as they are encoded.
func (f *Fields) List(key string) []Payload {
	return convertEach(f.raw.List(key), func(item part.Payload) Payload { return Payload(item) })
}

// convertEach converts a list between a type of the runtime and that of this package. nil stays nil.
func convertEach[From, To any](list []From, convert func(From) To) []To {
	if list == nil {
		return nil
	}

	converted := make([]To, len(list))
	for i, item := range list {
		converted[i] = convert(item)
	}
	return converted
}
