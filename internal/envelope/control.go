package envelope

import (
	"bytes"
	"fmt"

	"github.com/vmihailenco/msgpack/v5"

	"gamed/internal/wire"
)

// Marshal encodes a control message: a struct whose fields have msgpack tags. It panics if the type cannot be encoded.
func Marshal(v any) []byte {
	var b bytes.Buffer
	enc := msgpack.GetEncoder()
	defer msgpack.PutEncoder(enc)
	enc.Reset(&b)
	enc.UseCompactInts(true)
	enc.SetOmitEmpty(true)
	if err := enc.Encode(v); err != nil {
		panic(fmt.Sprintf("envelope: encode %T: %v", v, err))
	}
	return b.Bytes()
}

// Unmarshal decodes what Marshal has encoded. b may be untrusted input, and v does not alias it. Fields that v does not have are skipped
// and counted, so a later version may add some.
//
// A message is bounded only by its bytes (MaxSize) and its depth (protocol.MaxDepth).
func Unmarshal(b []byte, v any) error {
	if err := wire.CheckStructure(b); err != nil { // the library trusts every length that it reads
		return fmt.Errorf("%w: %w", ErrFormat, err)
	}

	strict := msgpack.GetDecoder()
	defer msgpack.PutDecoder(strict)

	strict.Reset(bytes.NewReader(b))
	strict.DisallowUnknownFields(true)
	if strict.Decode(v) == nil {
		return nil
	}
	if err := msgpack.Unmarshal(b, v); err != nil { // the library has no other way to tell that it skipped a field
		return fmt.Errorf("%w: %w", ErrFormat, err)
	}

	UnknownFields.Add(1)
	return nil
}

// Message is a control message: a pointer to a struct whose fields have msgpack tags. A tag is on the wire, so it never changes.
type Message interface{ Kind() Kind }

// Pack returns the envelope of a control message for the entity key. A message for a node needs no key.
func Pack(key string, m Message) *Envelope {
	return &Envelope{Kind: m.Kind(), Key: key, Payload: Marshal(m)}
}

// Open passes the control message in e to handle, which may retain it. If the payload cannot be decoded, Open counts it instead.
func Open[M any](e *Envelope, handle func(m *M)) {
	m := new(M)
	if Unmarshal(e.Payload, m) != nil {
		UnknownPayloads.Add(1)
		return
	}
	handle(m)
}

// AppendItem adds a value, usually a tagged struct, to a list in a section of an entity's state. Data directories have this format.
// Messages use ordinary lists.
func AppendItem(list []byte, item any) []byte { return wire.AppendBin(list, Marshal(item)) }

// Items decodes what AppendItem has made. After an error it returns the items decoded so far.
func Items[T any](list []byte) (items []T, err error) {
	for c := wire.NewCursor(list); len(c.Rest()) > 0; {
		var item T
		b, _ := c.Text() // Unmarshal rejects nil
		if err := Unmarshal(b, &item); err != nil {
			return items, err
		}
		items = append(items, item)
	}
	return items, nil
}
