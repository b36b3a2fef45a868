package wire

import (
	"encoding/binary"
	"math"
)

// Cursor reads msgpack values one after the other, without allocating:
//
//	c := wire.NewCursor(payload)
//	n, ok := c.Map() // then read n pairs
//	key, ok := c.Text()
//	times, ok := c.Int()
//
// Each read returns a value and moves on to the next one. If the next value has another type or is truncated, the read returns false and
// the cursor does not move. This is safe for any input, even if it is not validated. Returned slices alias the bytes.
type Cursor struct {
	data []byte
	pos  int
}

// NewCursor returns a cursor at the beginning of b.
func NewCursor(b []byte) Cursor { return Cursor{data: b} }

// Peek returns the first byte of the next value. At the end it returns 0xc1, which is not the first byte of any value.
func (c *Cursor) Peek() byte {
	if c.pos < len(c.data) {
		return c.data[c.pos]
	}
	return 0xc1
}

// Rest returns the bytes that have not been read yet.
func (c *Cursor) Rest() []byte { return c.data[c.pos:] }

// Array enters an array and returns the number of its values. The number is never higher than the number of bytes left, so it is safe to
// allocate for it.
func (c *Cursor) Array() (n int, ok bool) {
	if v := c.Peek(); v&0xf0 == 0x90 {
		n = int(v & 0x0f)
		if n >= len(c.data)-c.pos {
			return 0, false
		}
		c.pos++
		return n, true
	}
	return c.readLongContainerHeader(shapeArray, 1)
}

// Map enters a map and returns the number of its pairs. Twice this number is never higher than the number of bytes left.
func (c *Cursor) Map() (n int, ok bool) {
	if v := c.Peek(); v&0xf0 == 0x80 {
		n = int(v & 0x0f)
		if 2*n >= len(c.data)-c.pos {
			return 0, false
		}
		c.pos++
		return n, true
	}
	return c.readLongContainerHeader(shapeMap, 2)
}

// readLongContainerHeader enters an array or map whose count follows its first byte.
func (c *Cursor) readLongContainerHeader(shape uint8, valuesPerElement uint64) (n int, ok bool) {
	v := c.Peek()
	if v < 0xc0 || v >= 0xe0 || typeHeaders[v-0xc0].shape != shape {
		return 0, false
	}

	size := typeHeaders[v-0xc0].size
	rest := c.data[c.pos+1:]
	if int(size) > len(rest) {
		return 0, false
	}

	count := readLength(rest, size)
	if count*valuesPerElement > uint64(len(rest)-int(size)) {
		return 0, false
	}

	c.pos += 1 + int(size)
	return int(count), true
}

// Uint reads an integer that is not negative, in any encoding. It also accepts a float without a fraction, up to 2⁵³, because engines
// such as Godot write all numbers as floats.
func (c *Cursor) Uint() (uint64, bool) {
	if c.pos < len(c.data) {
		if v := c.data[c.pos]; v < 0x80 {
			c.pos++
			return uint64(v), true
		}
	}

	v, negative, size := c.peekInteger()
	if size == 0 {
		v, negative, size = c.peekFloatAsInteger()
	}
	if size == 0 || negative {
		return 0, false
	}

	c.pos += size
	return v, true
}

// Int reads an integer up to 2⁶³−1. It accepts floats as Uint does.
func (c *Cursor) Int() (int64, bool) {
	v, negative, size := c.peekInteger()
	if size == 0 {
		v, negative, size = c.peekFloatAsInteger()
	}
	if size == 0 || !negative && v > math.MaxInt64 {
		return 0, false
	}
	c.pos += size
	return int64(v), true
}

// peekInteger returns the next integer in two's complement and the number of bytes it takes. size is 0 when the next value is not an
// integer.
func (c *Cursor) peekInteger() (v uint64, negative bool, size int) {
	rest := c.data[c.pos:]
	if len(rest) == 0 {
		return 0, false, 0
	}

	first := rest[0]
	if first < 0x80 {
		return uint64(first), false, 1
	}
	if first >= 0xe0 {
		return uint64(int64(int8(first))), true, 1
	}
	if first < 0xcc || first > 0xd3 {
		return 0, false, 0
	}

	size = 1 + int(typeHeaders[first-0xc0].size)
	if size > len(rest) {
		return 0, false, 0
	}

	var s int64
	switch first {
	case 0xcc:
		return uint64(rest[1]), false, size
	case 0xcd:
		return uint64(binary.BigEndian.Uint16(rest[1:])), false, size
	case 0xce:
		return uint64(binary.BigEndian.Uint32(rest[1:])), false, size
	case 0xcf:
		return binary.BigEndian.Uint64(rest[1:]), false, size
	case 0xd0:
		s = int64(int8(rest[1]))
	case 0xd1:
		s = int64(int16(binary.BigEndian.Uint16(rest[1:])))
	case 0xd2:
		s = int64(int32(binary.BigEndian.Uint32(rest[1:])))
	case 0xd3:
		s = int64(binary.BigEndian.Uint64(rest[1:]))
	}
	return uint64(s), s < 0, size
}

// maxExactFloatInteger is 2⁵³. A 64-bit float represents every whole number up to it exactly, and not all above.
const maxExactFloatInteger = 1 << 53

// peekFloatAsInteger is peekInteger for a float without a fraction.
func (c *Cursor) peekFloatAsInteger() (v uint64, negative bool, size int) {
	ahead := *c
	f, ok := ahead.Float()
	if !ok || f != math.Trunc(f) || math.Abs(f) > maxExactFloatInteger {
		return 0, false, 0
	}
	return uint64(int64(f)), f < 0, ahead.pos - c.pos
}

// Float reads a float of 32 or 64 bits. It does not accept integers.
func (c *Cursor) Float() (float64, bool) {
	rest := c.data[c.pos:]
	switch v := c.Peek(); {
	case v == 0xca && len(rest) >= 5:
		c.pos += 5
		return float64(math.Float32frombits(binary.BigEndian.Uint32(rest[1:]))), true
	case v == 0xcb && len(rest) >= 9:
		c.pos += 9
		return math.Float64frombits(binary.BigEndian.Uint64(rest[1:])), true
	}
	return 0, false
}

// Bool reads true or false.
func (c *Cursor) Bool() (v, ok bool) {
	if first := c.Peek(); first == 0xc2 || first == 0xc3 {
		c.pos++
		return first == 0xc3, true
	}
	return false, false
}

// Nil reads a nil and reports whether there was one.
func (c *Cursor) Nil() bool {
	if c.Peek() == 0xc0 {
		c.pos++
		return true
	}
	return false
}

// Text reads a str or bin. Its bytes need not be UTF-8.
func (c *Cursor) Text() ([]byte, bool) {
	rest := c.data[c.pos:]
	if len(rest) == 0 {
		return nil, false
	}

	first := rest[0]
	if first&0xe0 == 0xa0 {
		end := 1 + int(first&0x1f)
		if end > len(rest) {
			return nil, false
		}
		c.pos += end
		return rest[1:end:end], true
	}

	if first < 0xc4 || first > 0xdb || typeHeaders[first-0xc0].shape != shapeText {
		return nil, false
	}

	start := 1 + int(typeHeaders[first-0xc0].size)
	if start > len(rest) {
		return nil, false
	}

	n := readLength(rest[1:], typeHeaders[first-0xc0].size)
	if n > uint64(len(rest)-start) {
		return nil, false
	}

	end := start + int(n)
	c.pos += end
	return rest[start:end:end], true
}

// Skip skips one value of any type, with everything inside it.
func (c *Cursor) Skip() bool {
	_, ok := c.Raw()
	return ok
}

// Raw returns the next value as it is encoded.
func (c *Cursor) Raw() ([]byte, bool) {
	i, ok := skipValue(c.data, c.pos)
	if !ok {
		return nil, false
	}
	v := c.data[c.pos:i:i]
	c.pos = i
	return v, true
}

// skipValue returns the end of the value that begins at i.
func skipValue(b []byte, i int) (end int, ok bool) {
	for left := 1; left > 0; left-- {
		if i >= len(b) {
			return 0, false
		}

		v := b[i]
		i++
		var n uint64
		switch {
		case v < 0x80 || v >= 0xe0:
			continue
		case v < 0x90:
			left += int(v&0x0f) * 2
			continue
		case v < 0xa0:
			left += int(v & 0x0f)
			continue
		case v < 0xc0:
			n = uint64(v & 0x1f)
		default:
			h := typeHeaders[v-0xc0]
			n = uint64(h.size)
			if n > uint64(len(b)-i) {
				return 0, false
			}

			switch h.shape {
			case shapeBad:
				return 0, false
			case shapeExt:
				if h.size == 0 {
					n = 1 + 1<<(v-0xd4)
				} else {
					n += 1 + readLength(b[i:], h.size)
				}
			case shapeText:
				n += readLength(b[i:], h.size)
			case shapeArray, shapeMap:
				count := readLength(b[i:], h.size)
				i += int(h.size)
				if count > uint64(len(b)-i) {
					return 0, false
				}
				left += int(count)
				if h.shape == shapeMap {
					left += int(count)
				}
				continue
			}
		}

		if n > uint64(len(b)-i) {
			return 0, false
		}
		i += int(n)
	}
	return i, true
}
