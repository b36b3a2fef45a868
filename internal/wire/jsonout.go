package wire

import (
	"encoding/base64"
	"errors"
	"math"
	"strconv"
	"strings"
	"unicode/utf8"

	"gamed/protocol"
)

// ErrKey means that a map's key is an array, a map or an ext. JSON allows only strings.
var ErrKey = errors.New("protocol: a map key that JSON cannot have: the key is an array, a map or an ext")

// AppendJSON converts one msgpack value to JSON text and appends it:
//
//   - Integers keep all 64 bits.
//   - Floats read back as the same float of their size, 32 or 64 bits; whole ones get ".0". NaN and ±Inf become null.
//   - A bin becomes standard base64 with padding.
//   - In a str, bytes that are not UTF-8 become U+FFFD. HTML is not escaped.
//   - Keys that are numbers, booleans or nil become strings.
//   - Tagged JSON is copied as it is.
//
// AppendJSON accepts any input, even if it is not validated, up to MaxDepth deep. On an error dst is returned unchanged. The errors are
// ErrKey, ErrDepth, ErrExt, ErrTruncated, ErrTrailing and ErrCode.
func AppendJSON(dst, msgpack []byte) ([]byte, error) {
	c := NewCursor(msgpack)
	out, err := appendJSON(dst, &c, 0, false)
	if err != nil {
		return dst, err
	}
	if c.pos != len(msgpack) {
		return dst, ErrTrailing
	}
	return out, nil
}

// appendJSON writes the next value of c, which is nested in depth arrays and maps.
func appendJSON(dst []byte, c *Cursor, depth int, isKey bool) (_ []byte, err error) {
	brackets := "[]"
	n, isArray := c.Array()
	if !isArray {
		pairs, isMap := c.Map()
		if !isMap {
			return appendScalar(dst, c, isKey)
		}
		n = pairs
		brackets = "{}"
	}

	switch {
	case isKey:
		return dst, ErrKey
	case depth == protocol.MaxDepth:
		return dst, ErrDepth
	}

	dst = append(dst, brackets[0])
	for i := range n {
		if i > 0 {
			dst = append(dst, ',')
		}
		if dst, err = appendJSON(dst, c, depth+1, !isArray); err == nil && !isArray {
			dst, err = appendJSON(append(dst, ':'), c, depth+1, false)
		}
		if err != nil {
			return dst, err
		}
	}
	return append(dst, brackets[1]), nil
}

// appendScalar writes the next value of c. It is not an array or a map.
func appendScalar(dst []byte, c *Cursor, isKey bool) ([]byte, error) {
	first := c.Peek()
	if text, ok := c.Text(); ok {
		if first >= 0xc4 && first <= 0xc6 {
			dst = append(dst, '"')
			dst = base64.StdEncoding.AppendEncode(dst, text)
			return append(dst, '"'), nil
		}
		return appendJSONString(dst, text), nil
	}

	if first >= 0xc7 && first <= 0xc9 && !isKey {
		if raw, ok := c.Raw(); ok {
			if json, ok := TaggedJSON(raw); ok {
				return append(dst, json...), nil
			}
			return dst, ErrExt
		}
		return dst, ErrTruncated
	}

	if isKey {
		dst = append(dst, '"')
	}

	if v, ok := c.Float(); ok { // before the integers, because Int and Uint also accept whole floats
		dst = appendFloatText(dst, v, first == 0xca)
	} else if v, ok := c.Uint(); ok {
		dst = strconv.AppendUint(dst, v, 10)
	} else if v, ok := c.Int(); ok {
		dst = strconv.AppendInt(dst, v, 10)
	} else if v, ok := c.Bool(); ok {
		dst = strconv.AppendBool(dst, v)
	} else if c.Nil() {
		dst = append(dst, "null"...)
	} else {
		return dst, nonScalarError(c, isKey)
	}

	if isKey {
		dst = append(dst, '"')
	}
	return dst, nil
}

// nonScalarError returns the error for a next value that JSON cannot represent.
func nonScalarError(c *Cursor, isKey bool) error {
	first := c.Peek()
	switch isExt := first >= 0xc0 && first < 0xe0 && typeHeaders[first-0xc0].shape == shapeExt; {
	case len(c.Rest()) == 0:
		return ErrTruncated
	case isExt && isKey:
		return ErrKey
	case isExt:
		return ErrExt
	case first == 0xc1:
		return ErrCode
	}
	return ErrTruncated
}

// appendFloatText writes a float as JavaScript does, but adds ".0" to whole numbers, so that they stay floats.
func appendFloatText(dst []byte, v float64, isFloat32 bool) []byte {
	bits := 64
	if isFloat32 {
		bits = 32
	}

	if math.IsNaN(v) || math.IsInf(v, 0) {
		return append(dst, "null"...)
	}
	if abs := math.Abs(v); abs != 0 && (abs < 1e-6 || abs >= 1e21) {
		return strconv.AppendFloat(dst, v, 'e', -1, bits)
	}

	dst = strconv.AppendFloat(dst, v, 'f', -1, bits)
	if v == math.Trunc(v) {
		dst = append(dst, ".0"...)
	}
	return dst
}

const hexDigits = "0123456789abcdef"

// appendJSONString writes text as a JSON string.
func appendJSONString(dst, text []byte) []byte {
	dst = append(dst, '"')
	plain := 0 // start of the bytes that need no escape
	for i := 0; i < len(text); {
		c := text[i]
		if c >= ' ' && c != '"' && c != '\\' && c < utf8.RuneSelf {
			i++
			continue
		}

		if c >= utf8.RuneSelf {
			r, size := utf8.DecodeRune(text[i:])
			if r == utf8.RuneError && size == 1 {
				dst = append(dst, text[plain:i]...)
				dst = utf8.AppendRune(dst, utf8.RuneError)
				plain = i + 1
			}
			i += size
			continue
		}

		dst = append(dst, text[plain:i]...)
		if short := strings.IndexByte(escapedChars, c); short >= 0 {
			dst = append(dst, '\\', escapeLetters[short])
		} else {
			dst = append(dst, '\\', 'u', '0', '0', hexDigits[c>>4], hexDigits[c&15])
		}

		i++
		plain = i
	}

	dst = append(dst, text[plain:]...)
	return append(dst, '"')
}
