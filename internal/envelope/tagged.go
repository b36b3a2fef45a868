package envelope

import (
	"bytes"
	"fmt"

	"github.com/vmihailenco/msgpack/v5"

	"gamed/protocol"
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

// Unmarshal decodes what Marshal has encoded. b may be any bytes, and v does not alias them. Fields that v does not have are skipped and
// counted, so a later version may add some.
//
// A message has at most protocol.MaxValues values: pack longer lists into bytes.
func Unmarshal(b []byte, v any) error {
	if err := protocol.Check(b); err != nil { // the library believes every length that it reads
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
