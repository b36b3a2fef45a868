package codec

import (
	"bytes"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"unicode/utf8"
	"unsafe"

	"gamed/internal/wire"
)

// sliceHeader is how Go stores a slice.
type sliceHeader struct {
	data     unsafe.Pointer
	len, cap int
}

// compileContainer compiles a slice, array, map or pointer.
func (m *compiler) compileContainer(c *Codec, t reflect.Type) error {
	elem, err := m.compile(t.Elem())
	if err != nil {
		return err
	}

	c.isWriteOnly = elem.isWriteOnly
	switch t.Kind() {
	case reflect.Slice:
		c.compileSlice(t, elem)
	case reflect.Array:
		c.compileArray(t, elem)
	case reflect.Pointer:
		c.compilePointer(t, elem)
	default:
		keys, err := m.compileKeys(t)
		if err != nil {
			return err
		}
		c.compileMap(t, keys, elem, m.use)
	}
	return nil
}

func (c *Codec) compileSlice(t reflect.Type, elem *Codec) {
	size := t.Elem().Size()
	c.write = func(b []byte, p unsafe.Pointer, depth int) []byte {
		s := (*sliceHeader)(p)
		b = wire.AppendArray(b, s.len)
		for i := range s.len {
			b = elem.write(b, unsafe.Add(s.data, uintptr(i)*size), c.incrementDepthOrPanic(depth))
		}
		return b
	}

	c.read = func(cur *reader, p unsafe.Pointer) error {
		n, ok := cur.Array()
		if !ok {
			return wantError("a list")
		}
		if n > 0 {
			reflect.NewAt(t, p).Elem().Set(reflect.MakeSlice(t, n, n))
		}
		return elem.readElements(cur, (*sliceHeader)(p).data, n, size)
	}
	c.compileElementValidation(elem, size, func(p unsafe.Pointer) (unsafe.Pointer, int) {
		return (*sliceHeader)(p).data, (*sliceHeader)(p).len
	})
}

func (c *Codec) compileArray(t reflect.Type, elem *Codec) {
	size := t.Elem().Size()
	n := t.Len()
	c.write = func(b []byte, p unsafe.Pointer, depth int) []byte {
		b = wire.AppendArray(b, n)
		for i := range n {
			b = elem.write(b, unsafe.Add(p, uintptr(i)*size), depth)
		}
		return b
	}

	c.read = func(cur *reader, p unsafe.Pointer) error {
		if got, ok := cur.Array(); !ok || got != n {
			return wantError("a list of " + strconv.Itoa(n))
		}
		return elem.readElements(cur, p, n, size)
	}

	c.compileElementValidation(elem, size, func(p unsafe.Pointer) (unsafe.Pointer, int) { return p, n })
	if elem.init != nil {
		c.init = func(p unsafe.Pointer) {
			for i := range n {
				elem.init(unsafe.Add(p, uintptr(i)*size))
			}
		}
	}
}

// readElements reads n consecutive values.
func (c *Codec) readElements(cur *reader, p unsafe.Pointer, n int, elemSize uintptr) error {
	for i := range n {
		if err := c.readElement(cur, unsafe.Add(p, uintptr(i)*elemSize)); err != nil {
			return prefixErrorPath("["+strconv.Itoa(i)+"]", err)
		}
	}
	return nil
}

// readElement reads a value of a list or map. JavaScript sends null for a misspelt variable there, which must not arrive as 0.
func (c *Codec) readElement(cur *reader, p unsafe.Pointer) error {
	if c.init != nil { // the encoded value may be older than a map field of its type, which must not stay nil
		c.init(p)
	}
	if !cur.Nil() {
		return c.read(cur, p)
	}
	if cur.mode >= Strict && c.typ.Kind() != reflect.Pointer && !c.mayBeNil() {
		return wantError("a value")
	}
	return nil
}

func (c *Codec) compileElementValidation(elem *Codec, size uintptr, elements func(unsafe.Pointer) (unsafe.Pointer, int)) {
	c.check = func(p unsafe.Pointer) error {
		if elem.check == nil {
			return nil
		}
		data, n := elements(p)
		for i := range n {
			if err := elem.check(unsafe.Add(data, uintptr(i)*size)); err != nil {
				return prefixErrorPath("["+strconv.Itoa(i)+"]", err)
			}
		}
		return nil
	}
}

func (c *Codec) compilePointer(t reflect.Type, elem *Codec) {
	c.write = func(b []byte, p unsafe.Pointer, depth int) []byte {
		if to := *(*unsafe.Pointer)(p); to != nil {
			return elem.write(b, to, c.incrementDepthOrPanic(depth))
		}
		return wire.AppendNil(b)
	}

	c.read = func(cur *reader, p unsafe.Pointer) error {
		to := reflect.New(t.Elem()).UnsafePointer()
		*(*unsafe.Pointer)(p) = to
		if elem.init != nil {
			elem.init(to)
		}
		return elem.read(cur, to)
	}

	c.check = func(p unsafe.Pointer) error {
		if to := *(*unsafe.Pointer)(p); to != nil && elem.check != nil {
			return elem.check(to)
		}
		return nil
	}
}

// compileInterface compiles an interface, for example any. What is in it can be written, but nothing says into which type to read it.
func (m *compiler) compileInterface(c *Codec, t reflect.Type) error {
	if m.use == State {
		return fmt.Errorf("%s can be saved but not restored, because it is an interface type: use a struct", t)
	}

	c.isWriteOnly = true
	c.write = func(b []byte, p unsafe.Pointer, depth int) []byte {
		v := reflect.NewAt(t, p).Elem()
		if v.IsNil() {
			return wire.AppendNil(b)
		}
		e, err := For(v.Elem().Type(), m.use)
		if err != nil {
			panic("game: " + err.Error())
		}
		return e.appendReflectValue(b, v.Elem(), depth)
	}

	c.read = func(*reader, unsafe.Pointer) error {
		return wantError("nothing: the server cannot read " + t.String())
	}
	return nil
}

// compileMap compiles a map. Its keys are always strings on the wire: JSON has no others.
func (c *Codec) compileMap(t reflect.Type, keys keyCodec, elem *Codec, use Use) {
	c.init = func(p unsafe.Pointer) { reflect.NewAt(t, p).Elem().Set(reflect.MakeMap(t)) }
	c.write = func(b []byte, p unsafe.Pointer, depth int) []byte {
		return appendMap(b, reflect.NewAt(t, p).Elem(), keys, elem, c.incrementDepthOrPanic(depth))
	}
	c.read = func(cur *reader, p unsafe.Pointer) error {
		n, ok := cur.Map()
		if !ok {
			return wantError("a map")
		}

		v := reflect.MakeMapWithSize(t, n)
		for range n {
			name, ok := cur.Text()
			key := reflect.New(t.Key()).Elem()
			isText := ok && (use != Message || utf8.Valid(name))
			if !isText || !keys.parse(key, string(name)) {
				return wantError("a map with other keys")
			}
			value := reflect.New(t.Elem())
			if err := elem.readElement(cur, value.UnsafePointer()); err != nil {
				return prefixErrorPath(string(name), err)
			}
			v.SetMapIndex(key, value.Elem())
		}

		reflect.NewAt(t, p).Elem().Set(v)
		return nil
	}
	c.check = func(p unsafe.Pointer) error { return checkMap(reflect.NewAt(t, p).Elem(), elem) }
}

func checkMap(v reflect.Value, elem *Codec) error {
	if elem.check == nil {
		return nil
	}

	value := reflect.New(v.Type().Elem())
	for i := v.MapRange(); i.Next(); {
		value.Elem().SetIterValue(i)
		if err := elem.check(value.UnsafePointer()); err != nil {
			return prefixErrorPath(fmt.Sprint(i.Key()), err)
		}
	}
	return nil
}

// keyCodec reads and writes the keys of a map. key is addressable.
type keyCodec struct {
	write func(b []byte, key reflect.Value) []byte
	parse func(key reflect.Value, s string) bool
}

func (m *compiler) compileKeys(mapType reflect.Type) (keyCodec, error) {
	if key := reflect.Zero(mapType.Key()); key.Kind() == reflect.String || key.CanInt() || key.CanUint() {
		return keyCodec{write: appendKey, parse: parseKey}, nil
	}

	own, ok := marshalerOf(mapType.Key())
	if !ok || m.use == Message {
		return keyCodec{}, fmt.Errorf("%s cannot be encoded: the keys must be text or whole numbers. "+
			"Stored state, unlike a message, may also use a key type with a marshaler", mapType)
	}
	return keyCodec{
		write: func(b []byte, key reflect.Value) []byte { return wire.AppendStr(b, own.marshalText(key.Addr())) },
		parse: func(key reflect.Value, s string) bool { return own.unmarshalText(key.Addr(), []byte(s)) == nil },
	}, nil
}

func parseKey(key reflect.Value, s string) bool {
	switch {
	case key.Kind() == reflect.String:
		key.SetString(s)
		return true
	case key.CanInt():
		n, err := strconv.ParseInt(s, 10, key.Type().Bits())
		key.SetInt(n)
		return err == nil
	default:
		n, err := strconv.ParseUint(s, 10, key.Type().Bits())
		key.SetUint(n)
		return err == nil
	}
}

func appendKey(b []byte, key reflect.Value) []byte {
	switch {
	case key.Kind() == reflect.String:
		return wire.AppendStr(b, key.String())
	case key.CanInt():
		return wire.AppendStr(b, strconv.FormatInt(key.Int(), 10))
	}
	return wire.AppendStr(b, strconv.FormatUint(key.Uint(), 10))
}

// appendMap writes the pairs in iteration order, and then sorts their bytes. That needs no list of keys.
func appendMap(b []byte, v reflect.Value, keys keyCodec, elem *Codec, depth int) []byte {
	b = wire.AppendMap(b, v.Len())
	if v.Len() == 0 {
		return b
	}

	key := reflect.New(v.Type().Key()).Elem()
	value := reflect.New(v.Type().Elem())
	first := len(b)
	type span struct{ start, end int }
	pairs := make([]span, 0, v.Len())
	for i := v.MapRange(); i.Next(); {
		key.SetIterKey(i)
		value.Elem().SetIterValue(i)
		start := len(b)
		b = elem.write(keys.write(b, key), value.UnsafePointer(), depth)
		pairs = append(pairs, span{start - first, len(b) - first})
	}

	if len(pairs) == 1 {
		return b
	}

	unsorted := bytes.Clone(b[first:])
	slices.SortFunc(pairs, func(a, b span) int { return bytes.Compare(unsorted[a.start:a.end], unsorted[b.start:b.end]) })
	b = b[:first]
	for _, p := range pairs {
		b = append(b, unsorted[p.start:p.end]...)
	}
	return b
}
