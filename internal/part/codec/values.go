package codec

import (
	"encoding/base64"
	"fmt"
	"math"
	"reflect"
	"strings"
	"time"
	"unicode/utf8"
	"unsafe"

	"gamed/internal/wire"
)

var (
	timeType     = reflect.TypeFor[time.Time]()
	strictBase64 = base64.StdEncoding.Strict()
	durationType = reflect.TypeFor[time.Duration]()
)

func (c *Codec) compileBool() {
	c.write = func(b []byte, p unsafe.Pointer, _ int) []byte { return wire.AppendBool(b, *(*bool)(p)) }
	c.read = func(cur *reader, p unsafe.Pointer) error {
		v, ok := cur.Bool()
		if !ok {
			return wantError("true or false")
		}
		*(*bool)(p) = v
		return nil
	}
}

// loadInt and loadUint read an integer of size bytes.
func loadInt(p unsafe.Pointer, size uintptr) int64 {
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

func loadUint(p unsafe.Pointer, size uintptr) uint64 {
	return uint64(loadInt(p, size)) & (math.MaxUint64 >> (64 - 8*size))
}

// storeInt writes the low bytes of v.
func storeInt(p unsafe.Pointer, size uintptr, v uint64) {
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

func (c *Codec) compileInt(t reflect.Type) {
	size := t.Size()
	c.write = func(b []byte, p unsafe.Pointer, _ int) []byte { return wire.AppendInt(b, loadInt(p, size)) }
	c.read = func(cur *reader, p unsafe.Pointer) error {
		v, ok := cur.Int()
		if !ok {
			return wantError("a whole number")
		}
		storeInt(p, size, uint64(v))
		if loadInt(p, size) != v {
			return wantError(fmt.Sprintf("a whole number of %d bits", t.Bits()))
		}
		return nil
	}
}

func (c *Codec) compileUint(t reflect.Type) {
	size := t.Size()
	c.write = func(b []byte, p unsafe.Pointer, _ int) []byte { return wire.AppendUint(b, loadUint(p, size)) }
	c.read = func(cur *reader, p unsafe.Pointer) error {
		v, ok := cur.Uint()
		if !ok {
			return wantError("a whole number that is not negative")
		}
		storeInt(p, size, v)
		if loadUint(p, size) != v {
			return wantError(fmt.Sprintf("a whole number of %d bits", t.Bits()))
		}
		return nil
	}
}

// float32Overflow is the smallest number that rounds to infinity as a float32. The limit cannot be math.MaxFloat32, because the shortest
// decimal form of that value is slightly larger than the value itself.
const float32Overflow = 1<<128 - 1<<103

func (c *Codec) compileFloat(t reflect.Type, use Use) {
	isFloat32 := t.Kind() == reflect.Float32
	c.write = func(b []byte, p unsafe.Pointer, _ int) []byte {
		if isFloat32 && use != State { // all versions must save the same bytes, because Merge compares them
			return wire.AppendFloat32(b, *(*float32)(p))
		}
		if isFloat32 {
			return wire.AppendFloat(b, float64(*(*float32)(p)))
		}
		return wire.AppendFloat(b, *(*float64)(p))
	}

	c.read = func(cur *reader, p unsafe.Pointer) error {
		v, ok := cur.Float()
		if !ok {
			n, whole := cur.Int()
			v = float64(n)
			ok = whole
		}

		isTooLarge := math.IsInf(v, 0) || isFloat32 && math.Abs(v) >= float32Overflow
		isUnfit := math.IsNaN(v) || isTooLarge
		if !ok || use == Message && isUnfit {
			return wantError("a number")
		}

		if isFloat32 {
			*(*float32)(p) = float32(v)
		} else {
			*(*float64)(p) = v
		}
		return nil
	}
}

func (c *Codec) compileString(use Use) {
	c.write = func(b []byte, p unsafe.Pointer, _ int) []byte { return wire.AppendStr(b, *(*string)(p)) }
	c.read = func(cur *reader, p unsafe.Pointer) error {
		v, ok := cur.Text()
		if !ok {
			return wantError("text")
		}
		if use == Message && !utf8.Valid(v) {
			return wantError("text in UTF-8")
		}
		*(*string)(p) = string(v)
		return nil
	}
}

// compileBytes reads text as base64, because JSON clients get bytes in that form. Text that the game itself has written stays as it is:
// the field was a string in an earlier version.
func (c *Codec) compileBytes() {
	c.write = func(b []byte, p unsafe.Pointer, _ int) []byte { return wire.AppendBin(b, *(*[]byte)(p)) }
	c.read = func(cur *reader, p unsafe.Pointer) error {
		isBin := cur.isAtBin()
		v, ok := cur.Text()
		if ok && (isBin || cur.mode == Unchecked) {
			*(*[]byte)(p) = append([]byte{}, v...)
			return nil
		}

		decoded, err := strictBase64.AppendDecode([]byte{}, v)
		if !ok || err != nil {
			return wantError("bytes, or their base64 with padding")
		}
		*(*[]byte)(p) = decoded
		return nil
	}
}

// AppendRaw appends a value that is encoded already. An empty or malformed one becomes nil.
func AppendRaw(b, value []byte) []byte {
	if v, err := wire.Normalize(value); err == nil && len(v) > 0 {
		return append(b, v...)
	}
	return wire.AppendNil(b)
}

// module is the path of this module, with a slash at its end.
var module = strings.TrimSuffix(reflect.TypeFor[Codec]().PkgPath(), "internal/part/codec")

// isPayload reports whether t is payload.Payload or game.Payload. It compares names, because both packages import this one.
func isPayload(t reflect.Type) bool {
	if t.Kind() != reflect.Slice || t.Name() != "Payload" {
		return false
	}

	folder, isOurs := strings.CutPrefix(t.PkgPath(), module)
	return isOurs && (folder == "protocol/payload" || folder == "game")
}

// compileRawPayload compiles a game.Payload: a value that stays encoded.
func (c *Codec) compileRawPayload() {
	c.write = func(b []byte, p unsafe.Pointer, _ int) []byte { return AppendRaw(b, *(*[]byte)(p)) }
	c.read = func(cur *reader, p unsafe.Pointer) error {
		v, ok := cur.Raw()
		if !ok {
			return wire.ErrTruncated
		}
		*(*[]byte)(p) = append([]byte{}, v...)
		return nil
	}
}

// compileTime makes the codec write a time as milliseconds since 1970, which every client can read.
func (c *Codec) compileTime(use Use) {
	c.write = func(b []byte, p unsafe.Pointer, _ int) []byte {
		if t := (*time.Time)(p); !t.IsZero() {
			return appendMillis(b, use, t.UnixMilli(), time.Duration(t.Nanosecond()))
		}
		return wire.AppendNil(b)
	}

	c.read = func(cur *reader, p unsafe.Pointer) error {
		v, rest, ok := readMillis(cur, use)
		if !ok {
			return wantError("a time in milliseconds since 1970")
		}
		*(*time.Time)(p) = time.UnixMilli(v).Add(rest).UTC()
		return nil
	}
}

func (c *Codec) compileDuration(use Use) {
	c.write = func(b []byte, p unsafe.Pointer, _ int) []byte {
		return appendMillis(b, use, (*time.Duration)(p).Milliseconds(), *(*time.Duration)(p))
	}
	c.read = func(cur *reader, p unsafe.Pointer) error {
		v, rest, ok := readMillis(cur, use)
		if !ok || v > math.MaxInt64/1_000_000 || v < math.MinInt64/1_000_000 {
			return wantError("a duration in milliseconds")
		}
		*(*time.Duration)(p) = time.Duration(v)*time.Millisecond + rest
		return nil
	}
}

// appendMillis writes a time or duration in milliseconds. In a saved state it also writes the nanoseconds that exact has beyond them. A
// rejected call is rolled back by restoring the saved state, which would otherwise truncate a step of 1/60 s to 16 ms.
func appendMillis(b []byte, use Use, ms int64, exact time.Duration) []byte {
	if rest := exact % time.Millisecond; use == State && rest != 0 {
		b = wire.AppendInt(wire.AppendArray(b, 2), int64(rest))
	}
	return wire.AppendInt(b, ms)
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
