package codec

import (
	"bytes"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"unicode/utf8"
	"unsafe"

	"gamed/protocol"
)

// list is how Go stores a slice.
type list struct {
	data     unsafe.Pointer
	len, cap int
}

// container compiles a slice, array, map or pointer. e is the codec of the values in it.
func (m *compiler) container(c *Codec, t reflect.Type) error {
	e, err := m.compile(t.Elem())
	if err != nil {
		return err
	}

	c.blind = e.blind
	switch t.Kind() {
	case reflect.Slice:
		c.slice(t, e)
	case reflect.Array:
		c.array(t, e)
	case reflect.Pointer:
		c.pointer(t, e)
	default:
		if key := reflect.Zero(t.Key()); key.Kind() != reflect.String && !key.CanInt() && !key.CanUint() {
			return fmt.Errorf("%s cannot be encoded: the keys must be text or whole numbers", t)
		}
		c.mapping(t, e, m.use)
	}
	return nil
}

func (c *Codec) slice(t reflect.Type, e *Codec) {
	size := t.Elem().Size()
	c.add = func(b []byte, p unsafe.Pointer, depth int) []byte {
		s := (*list)(p)
		b = protocol.AppendArray(b, s.len)
		for i := range s.len {
			b = e.add(b, unsafe.Add(s.data, uintptr(i)*size), c.deeper(depth))
		}
		return b
	}

	c.read = func(cur *reader, p unsafe.Pointer) error {
		n, ok := cur.Array()
		if !ok {
			return want("a list")
		}
		if n > 0 {
			reflect.NewAt(t, p).Elem().Set(reflect.MakeSlice(t, n, n))
		}
		return e.readEach(cur, (*list)(p).data, n, size)
	}
	c.checkEach(e, size, func(p unsafe.Pointer) (unsafe.Pointer, int) { return (*list)(p).data, (*list)(p).len })
}

func (c *Codec) array(t reflect.Type, e *Codec) {
	size := t.Elem().Size()
	n := t.Len()
	c.add = func(b []byte, p unsafe.Pointer, depth int) []byte {
		b = protocol.AppendArray(b, n)
		for i := range n {
			b = e.add(b, unsafe.Add(p, uintptr(i)*size), depth)
		}
		return b
	}

	c.read = func(cur *reader, p unsafe.Pointer) error {
		if got, ok := cur.Array(); !ok || got != n {
			return want("a list of " + strconv.Itoa(n))
		}
		return e.readEach(cur, p, n, size)
	}

	c.checkEach(e, size, func(p unsafe.Pointer) (unsafe.Pointer, int) { return p, n })
	if e.init != nil {
		c.init = func(p unsafe.Pointer) {
			for i := range n {
				e.init(unsafe.Add(p, uintptr(i)*size))
			}
		}
	}
}

// readEach reads n values that stand one behind the other.
func (c *Codec) readEach(cur *reader, p unsafe.Pointer, n int, size uintptr) error {
	for i := range n {
		if err := c.readItem(cur, unsafe.Add(p, uintptr(i)*size)); err != nil {
			return at("["+strconv.Itoa(i)+"]", err)
		}
	}
	return nil
}

// readItem reads a value of a list or map. JavaScript sends null for a misspelt variable there, which must not arrive as 0.
func (c *Codec) readItem(cur *reader, p unsafe.Pointer) error {
	if c.init != nil { // the value may be older than one of its maps
		c.init(p)
	}
	if !cur.Nil() {
		return c.read(cur, p)
	}
	if cur.mode == Strict && c.typ.Kind() != reflect.Pointer && !c.mayBeNil() {
		return want("a value")
	}
	return nil
}

func (c *Codec) checkEach(e *Codec, size uintptr, of func(unsafe.Pointer) (unsafe.Pointer, int)) {
	c.check = func(p unsafe.Pointer) error {
		if e.check == nil {
			return nil
		}
		data, n := of(p)
		for i := range n {
			if err := e.check(unsafe.Add(data, uintptr(i)*size)); err != nil {
				return at("["+strconv.Itoa(i)+"]", err)
			}
		}
		return nil
	}
}

func (c *Codec) pointer(t reflect.Type, e *Codec) {
	c.add = func(b []byte, p unsafe.Pointer, depth int) []byte {
		if to := *(*unsafe.Pointer)(p); to != nil {
			return e.add(b, to, c.deeper(depth))
		}
		return protocol.AppendNil(b)
	}

	c.read = func(cur *reader, p unsafe.Pointer) error {
		to := reflect.New(t.Elem()).UnsafePointer()
		*(*unsafe.Pointer)(p) = to
		if e.init != nil {
			e.init(to)
		}
		return e.read(cur, to)
	}

	c.check = func(p unsafe.Pointer) error {
		if to := *(*unsafe.Pointer)(p); to != nil && e.check != nil {
			return e.check(to)
		}
		return nil
	}
}

// dynamic is an interface, for example any. What is in it can be written, but nothing says into which type to read it.
func (m *compiler) dynamic(c *Codec, t reflect.Type) error {
	if m.use == State {
		return fmt.Errorf("%s can be saved but not restored: use a struct", t)
	}

	c.blind = true
	c.add = func(b []byte, p unsafe.Pointer, depth int) []byte {
		v := reflect.NewAt(t, p).Elem()
		if v.IsNil() {
			return protocol.AppendNil(b)
		}
		e, err := For(v.Elem().Type(), m.use)
		if err != nil {
			panic("game: " + err.Error())
		}
		return e.addValue(b, v.Elem(), depth)
	}

	c.read = func(*reader, unsafe.Pointer) error {
		return want("nothing: the server cannot read " + t.String())
	}
	return nil
}

// mapping is a map. Its keys are texts or whole numbers, and always texts on the wire: JSON has no others.
func (c *Codec) mapping(t reflect.Type, e *Codec, use Use) {
	c.init = func(p unsafe.Pointer) { reflect.NewAt(t, p).Elem().Set(reflect.MakeMap(t)) }
	c.add = func(b []byte, p unsafe.Pointer, depth int) []byte {
		return appendMap(b, reflect.NewAt(t, p).Elem(), e, c.deeper(depth))
	}
	c.read = func(cur *reader, p unsafe.Pointer) error {
		n, ok := cur.Map()
		if !ok {
			return want("a map")
		}

		v := reflect.MakeMapWithSize(t, n)
		for range n {
			name, ok := cur.Text()
			key := reflect.New(t.Key()).Elem()
			isText := ok && (use != Message || utf8.Valid(name))
			if !isText || !parseKey(key, string(name)) {
				return want("a map with other keys")
			}
			value := reflect.New(t.Elem())
			if err := e.readItem(cur, value.UnsafePointer()); err != nil {
				return at(string(name), err)
			}
			v.SetMapIndex(key, value.Elem())
		}

		reflect.NewAt(t, p).Elem().Set(v)
		return nil
	}
	c.check = func(p unsafe.Pointer) error { return checkMap(reflect.NewAt(t, p).Elem(), e) }
}

func checkMap(v reflect.Value, e *Codec) error {
	if e.check == nil {
		return nil
	}

	value := reflect.New(v.Type().Elem())
	for i := v.MapRange(); i.Next(); {
		value.Elem().SetIterValue(i)
		if err := e.check(value.UnsafePointer()); err != nil {
			return at(fmt.Sprint(i.Key()), err)
		}
	}
	return nil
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
		return protocol.AppendStr(b, key.String())
	case key.CanInt():
		return protocol.AppendStr(b, strconv.FormatInt(key.Int(), 10))
	}
	return protocol.AppendStr(b, strconv.FormatUint(key.Uint(), 10))
}

// appendMap writes the pairs in the order in which Go has them, and then sorts their bytes. That needs no list of keys.
func appendMap(b []byte, v reflect.Value, e *Codec, depth int) []byte {
	b = protocol.AppendMap(b, v.Len())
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
		b = e.add(appendKey(b, key), value.UnsafePointer(), depth)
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
