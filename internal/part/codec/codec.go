package codec

import (
	"errors"
	"fmt"
	"reflect"
	"sync"
	"unsafe"

	"gamed/internal/wire"
)

// Use says what a type is used for.
type Use uint8

const (
	// State is what the server saves. It has all fields: a forgotten one would be lost at the next crash.
	State Use = iota
	// Message is what clients get and send. It omits the fields with the tag `json:"-"`, and its strings are valid UTF-8.
	Message
	// Own is what the parts of games send each other. It has all fields.
	Own
)

// Codec reads and writes one type.
type Codec struct {
	typ         reflect.Type
	use         Use
	write       func(b []byte, p unsafe.Pointer, depth int) []byte
	read        func(c *reader, p unsafe.Pointer) error
	init        func(p unsafe.Pointer)       // allocates the maps inside a zero value; nil: there are none
	check       func(p unsafe.Pointer) error // validates a value against the limits inside it; nil: there are none
	isWriteOnly bool                         // there is an interface inside, which can be written but not read

	fields []field // structs only
	legacy *Codec  // of a marshaled type: reads values that were written without the marshaler
}

type cacheKey struct {
	typ reflect.Type
	use Use
}

// compiled caches the codecs of all types seen so far. mu makes sure that a type is compiled once: two halves of a recursive type would
// otherwise wait for each other.
var (
	compiled sync.Map // key → *Codec
	mu       sync.Mutex
)

// For returns the codec of a type. The error names the field that cannot be encoded, such as a channel.
func For(t reflect.Type, use Use) (*Codec, error) {
	if c, ok := compiled.Load(cacheKey{t, use}); ok {
		return c.(*Codec), nil
	}

	mu.Lock()
	defer mu.Unlock()

	m := compiler{use: use, codecs: map[reflect.Type]*Codec{}}
	c, err := m.compile(t)
	if err != nil {
		return nil, err
	}
	for t, c := range m.codecs {
		compiled.LoadOrStore(cacheKey{t, use}, c)
	}
	return c, nil
}

// Append appends the encoding of *v to b. v must have the type that the codec was made for.
func Append[T any](c *Codec, b []byte, v *T) []byte {
	return c.reportNonFinite(c.write(b, unsafe.Pointer(v), 0), len(b))
}

// AppendAny is Append for a value whose type is known only at run time.
func AppendAny(c *Codec, b []byte, v reflect.Value) []byte {
	return c.reportNonFinite(c.appendReflectValue(b, v, 0), len(b))
}

func (c *Codec) appendReflectValue(b []byte, v reflect.Value, depth int) []byte {
	at := reflect.New(c.typ)
	at.Elem().Set(v)
	return c.write(b, at.UnsafePointer(), depth)
}

// maxDepth limits how many pointers, lists and maps may lead to a value.
const maxDepth = 1000

// incrementDepthOrPanic counts one more pointer, list or map. A cyclic value would overflow the stack, which crashes the whole node. A
// panic costs one message.
func (c *Codec) incrementDepthOrPanic(depth int) int {
	if depth == maxDepth {
		panic("game: a " + c.typ.String() + " contains itself, or has more than 1000 levels: refer to values by name or index")
	}
	return depth + 1
}

// CanRead reports whether the codec can also read. It cannot when there is an interface inside.
func (c *Codec) CanRead() bool { return !c.isWriteOnly }

// Mode determines how strictly Read validates a value.
type Mode uint8

const (
	// Unchecked checks only the types, not the limits of fields. It is for what the game itself has written: if the receiver rejects a payment
	// because it exceeds a limit, the sender must still be able to decode that payment when it gets the rejection.
	Unchecked Mode = iota
	// Lenient checks the limits, and that fields with the required option are present. The sender may be an older version.
	Lenient
	// Public is Lenient for a value that may come from a client. It does not read hidden and unexported fields.
	Public
	// Strict is Lenient that requires all keys, except those of pointers and of fields with the option optional.
	Strict
	// Explicit is Strict for a value in which even a zero is deliberate, such as one from the backend API. So a key without a field counts as
	// unknown unless its value is nil.
	Explicit
)

// reader reads one value.
type reader struct {
	wire.Cursor
	mode    Mode
	unknown int // keys without a field so far
}

// isAtBin reports whether the next value is a msgpack bin.
func (r *reader) isAtBin() bool { return r.Peek() >= 0xc4 && r.Peek() <= 0xc6 }

// Read decodes one value into *v, which must be zero. An error names the field and what is expected there. unknown counts the keys that
// have no field. Unless the codec is for a State or the mode is Explicit, keys with a zero value do not count, because nothing is lost with
// them.
func Read[T any](c *Codec, b []byte, v *T, mode Mode) (unknown int, err error) {
	return c.decodeAndValidate(b, unsafe.Pointer(v), mode)
}

// ReadAny is Read into what v points to.
func ReadAny(c *Codec, b []byte, v reflect.Value, mode Mode) (unknown int, err error) {
	return c.decodeAndValidate(b, v.UnsafePointer(), mode)
}

func (c *Codec) decodeAndValidate(b []byte, p unsafe.Pointer, mode Mode) (unknownKeys int, err error) {
	cur := reader{Cursor: wire.NewCursor(b), mode: mode}
	if len(b) > 0 && !cur.Nil() {
		err = c.read(&cur, p)
	} else {
		err = c.checkRequiredFields(mode, nil)
	}

	switch {
	case err != nil:
	case len(cur.Rest()) > 0:
		err = wire.ErrTrailing
	case c.check != nil && mode != Unchecked:
		err = c.check(p)
	}
	return cur.unknown, err
}

// Init allocates the maps inside a zero value, so that a handler can write to them at once.
func Init[T any](c *Codec, v *T) {
	if c.init != nil {
		c.init(unsafe.Pointer(v))
	}
}

// Error says which value is wrong, and what is expected there.
type Error struct {
	Path string // the field, for example "items[2].count"; "" for the whole value
	Want string
}

func (e *Error) Error() string {
	if e.Path == "" {
		return "want " + e.Want
	}
	return e.Path + ": want " + e.Want
}

func wantError(expected string) error { return &Error{Want: expected} }

// prefixErrorPath adds the name of a field, or the index in a list, to the path of an error from inside it.
func prefixErrorPath(path string, err error) error {
	var e *Error
	if !errors.As(err, &e) {
		return err
	}
	if e.Path != "" && e.Path[0] != '[' {
		path += "."
	}
	return &Error{path + e.Path, e.Want}
}

// compiler compiles a type and the types inside it.
type compiler struct {
	use    Use
	codecs map[reflect.Type]*Codec
}

func (m *compiler) compile(t reflect.Type) (*Codec, error) {
	if c := m.codecs[t]; c != nil { // a recursive type finds its codec here, which is complete before the first use
		return c, nil
	}

	c := &Codec{typ: t, use: m.use}
	m.codecs[t] = c
	var err error
	switch {
	case isPayload(t):
		c.compileRawPayload()
	case t.Kind() == reflect.Slice && t.Elem().Kind() == reflect.Uint8:
		c.compileBytes()
	case t == timeType:
		c.compileTime(m.use)
	case t == durationType:
		c.compileDuration(m.use)
	case IsMarshaled(t, m.use):
		m.compileMarshaled(c, t)
	default:
		err = m.compileByKind(c, t)
	}

	if err != nil {
		delete(m.codecs, t)
		return nil, err
	}
	return c, nil
}

func (m *compiler) compileByKind(c *Codec, t reflect.Type) error {
	switch t.Kind() {
	case reflect.Bool:
		c.compileBool()
	case reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		c.compileInt(t)
	case reflect.Uint, reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		c.compileUint(t)
	case reflect.Float32, reflect.Float64:
		c.compileFloat(t, m.use)
	case reflect.String:
		c.compileString(m.use)
	case reflect.Slice, reflect.Array, reflect.Map, reflect.Pointer:
		return m.compileContainer(c, t)
	case reflect.Struct:
		return m.compileStruct(c, t)
	case reflect.Interface:
		return m.compileInterface(c, t)
	default:
		return fmt.Errorf("%s cannot be encoded", t)
	}
	return nil
}
