package codec

import (
	"fmt"
	"math"
	"reflect"
	"time"
	"unicode/utf8"
	"unsafe"

	"gamed/protocol"
)

var (
	timeType     = reflect.TypeFor[time.Time]()
	durationType = reflect.TypeFor[time.Duration]()
)

func (c *Codec) bool() {
	c.add = func(b []byte, p unsafe.Pointer, _ int) []byte { return protocol.AppendBool(b, *(*bool)(p)) }
	c.read = func(cur *reader, p unsafe.Pointer) error {
		v, ok := cur.Bool()
		if !ok {
			return want("true or false")
		}
		*(*bool)(p) = v
		return nil
	}
}

// signed and unsigned read and write an integer of size bytes.
func signed(p unsafe.Pointer, size uintptr) int64 {
	switch size {
	case 1:
		return int64(*(*int8)(p))
	case 2:
		return int64(*(*int16)(p))
	case 4:
		return int64(*(*int32)(p))
	}
	return *(*int64)(p)
}

func unsigned(p unsafe.Pointer, size uintptr) uint64 {
	return uint64(signed(p, size)) & (math.MaxUint64 >> (64 - 8*size))
}

// set writes the low bytes of v.
func set(p unsafe.Pointer, size uintptr, v uint64) {
	switch size {
	case 1:
		*(*uint8)(p) = uint8(v)
	case 2:
		*(*uint16)(p) = uint16(v)
	case 4:
		*(*uint32)(p) = uint32(v)
	default:
		*(*uint64)(p) = v
	}
}

func (c *Codec) int(t reflect.Type) {
	size := t.Size()
	c.add = func(b []byte, p unsafe.Pointer, _ int) []byte { return protocol.AppendInt(b, signed(p, size)) }
	c.read = func(cur *reader, p unsafe.Pointer) error {
		v, ok := cur.Int()
		if !ok {
			return want("a whole number")
		}
		set(p, size, uint64(v))
		if signed(p, size) != v {
			return want(fmt.Sprintf("a whole number of %d bits", t.Bits()))
		}
		return nil
	}
}

func (c *Codec) uint(t reflect.Type) {
	size := t.Size()
	c.add = func(b []byte, p unsafe.Pointer, _ int) []byte { return protocol.AppendUint(b, unsigned(p, size)) }
	c.read = func(cur *reader, p unsafe.Pointer) error {
		v, ok := cur.Uint()
		if !ok {
			return want("a whole number that is not negative")
		}
		set(p, size, v)
		if unsigned(p, size) != v {
			return want(fmt.Sprintf("a whole number of %d bits", t.Bits()))
		}
		return nil
	}
}

func (c *Codec) float(t reflect.Type, use Use) {
	short := t.Kind() == reflect.Float32
	c.add = func(b []byte, p unsafe.Pointer, _ int) []byte {
		if short {
			return protocol.AppendFloat(b, float64(*(*float32)(p)))
		}
		return protocol.AppendFloat(b, *(*float64)(p))
	}

	c.read = func(cur *reader, p unsafe.Pointer) error {
		v, ok := cur.Float()
		if !ok {
			n, whole := cur.Int()
			v = float64(n)
			ok = whole
		}

		isTooLarge := math.IsInf(v, 0) || short && math.Abs(v) > math.MaxFloat32
		isUnfit := math.IsNaN(v) || isTooLarge
		if !ok || use == Message && isUnfit {
			return want("a number")
		}

		if short {
			*(*float32)(p) = float32(v)
		} else {
			*(*float64)(p) = v
		}
		return nil
	}
}

func (c *Codec) text(use Use) {
	c.add = func(b []byte, p unsafe.Pointer, _ int) []byte { return protocol.AppendStr(b, *(*string)(p)) }
	c.read = func(cur *reader, p unsafe.Pointer) error {
		v, ok := cur.Text()
		if !ok {
			return want("text")
		}
		if use == Message && !utf8.Valid(v) {
			return want("text in UTF-8")
		}
		*(*string)(p) = string(v)
		return nil
	}
}

func (c *Codec) bytes() {
	c.add = func(b []byte, p unsafe.Pointer, _ int) []byte { return protocol.AppendBin(b, *(*[]byte)(p)) }
	c.read = func(cur *reader, p unsafe.Pointer) error {
		v, ok := cur.Text()
		if !ok {
			return want("bytes")
		}
		*(*[]byte)(p) = append([]byte{}, v...)
		return nil
	}
}

// AppendRaw appends a value that is encoded already. An empty or malformed one becomes nil.
func AppendRaw(b, value []byte) []byte {
	if v, err := protocol.Normalize(value); err == nil && len(v) > 0 {
		return append(b, v...)
	}
	return protocol.AppendNil(b)
}

// raw is a game.Payload: a value that stays encoded.
func (c *Codec) raw() {
	c.add = func(b []byte, p unsafe.Pointer, _ int) []byte { return AppendRaw(b, *(*[]byte)(p)) }
	c.read = func(cur *reader, p unsafe.Pointer) error {
		v, ok := cur.Raw()
		if !ok {
			return protocol.ErrTruncated
		}
		*(*[]byte)(p) = append([]byte{}, v...)
		return nil
	}
}

// time writes a time as milliseconds since 1970, which every client can read.
func (c *Codec) time(use Use) {
	c.add = func(b []byte, p unsafe.Pointer, _ int) []byte {
		if t := (*time.Time)(p); !t.IsZero() {
			return appendMillis(b, use, t.UnixMilli(), time.Duration(t.Nanosecond()))
		}
		return protocol.AppendNil(b)
	}

	c.read = func(cur *reader, p unsafe.Pointer) error {
		v, rest, ok := readMillis(cur, use)
		if !ok {
			return want("a time in milliseconds since 1970")
		}
		*(*time.Time)(p) = time.UnixMilli(v).Add(rest).UTC()
		return nil
	}
}

func (c *Codec) duration(use Use) {
	c.add = func(b []byte, p unsafe.Pointer, _ int) []byte {
		return appendMillis(b, use, (*time.Duration)(p).Milliseconds(), *(*time.Duration)(p))
	}
	c.read = func(cur *reader, p unsafe.Pointer) error {
		v, rest, ok := readMillis(cur, use)
		if !ok || v > math.MaxInt64/1_000_000 || v < math.MinInt64/1_000_000 {
			return want("a duration in milliseconds")
		}
		*(*time.Duration)(p) = time.Duration(v)*time.Millisecond + rest
		return nil
	}
}

// appendMillis writes milliseconds. A state also keeps the nanoseconds that exact has beyond them. Otherwise a step of 1/60 s would be 16
// ms after the first refused call.
func appendMillis(b []byte, use Use, ms int64, exact time.Duration) []byte {
	if rest := exact % time.Millisecond; use == State && rest != 0 {
		b = protocol.AppendInt(protocol.AppendArray(b, 2), int64(rest))
	}
	return protocol.AppendInt(b, ms)
}

func readMillis(cur *reader, use Use) (ms int64, rest time.Duration, ok bool) {
	if ms, ok = cur.Int(); ok || use != State {
		return ms, 0, ok
	}
	n, _ := cur.Array()
	ns, hasRest := cur.Int()
	ms, ok = cur.Int()
	return ms, time.Duration(ns), n == 2 && hasRest && ok
}
