package wire

import (
	"bytes"
	"encoding/json"
	"errors"
	"slices"
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"

	"gamed/protocol"
)

// Errors of JSON text, besides ErrDepth and ErrValues. The server rejects ErrNumber in a call's payload with invalid, and the others with
// bad_frame.
var (
	ErrJSON   = errors.New("protocol: not JSON")
	ErrUTF8   = errors.New("protocol: JSON text is not UTF-8")
	ErrNumber = errors.New("protocol: a number fits neither 64-bit integers nor floats")
)

// AppendFromJSON converts one JSON value to msgpack and appends it:
//
//   - A number without fraction and exponent becomes an integer and must fit into 64 bits. Other numbers become floats.
//   - A string becomes a str. A lone surrogate in it becomes U+FFFD.
//   - Duplicate keys are preserved.
//
// MaxDepth and MaxValues apply. On an error dst is returned unchanged. The errors are sentinels of this package.
func AppendFromJSON(dst, text []byte) ([]byte, error) {
	return new(jsonReader).appendAsMsgpack(dst, text)
}

// jsonReader converts JSON. It leaves the grammar to encoding/json, so most of its methods need valid text.
type jsonReader struct {
	rest    []byte
	values  int
	payload []byte // the text of the fifth element of the outermost array
}

func (r *jsonReader) appendAsMsgpack(dst, jsonText []byte) ([]byte, error) {
	if !json.Valid(jsonText) {
		if bytes.Count(jsonText, []byte("["))+bytes.Count(jsonText, []byte("{")) > protocol.MaxValues { // json.Valid gives up at 10,000 levels
			return dst, ErrDepth
		}
		return dst, ErrJSON
	}

	if !utf8.Valid(jsonText) {
		return dst, ErrUTF8
	}

	r.rest = jsonText
	out, err := r.appendValue(dst, 0)
	if err != nil {
		return dst, err
	}
	return out, nil
}

// skipSeparatorsAndPeek moves to the next value or closing bracket, and returns its first byte.
func (r *jsonReader) skipSeparatorsAndPeek() byte {
	for r.rest[0] <= ' ' || r.rest[0] == ',' || r.rest[0] == ':' {
		r.rest = r.rest[1:]
	}
	return r.rest[0]
}

func (r *jsonReader) consumeBytes(n int) (taken []byte) {
	taken = r.rest[:n]
	r.rest = r.rest[n:]
	return taken
}

// appendValue converts the next value, which is nested in depth arrays and objects.
func (r *jsonReader) appendValue(dst []byte, depth int) ([]byte, error) {
	r.values++
	if r.values > protocol.MaxValues {
		return nil, ErrValues
	}

	switch r.skipSeparatorsAndPeek() {
	case '[', '{':
		return r.appendArrayOrObject(dst, depth)
	case '"':
		return r.appendStringValue(dst), nil
	case 't':
		r.consumeBytes(len("true"))
		return AppendBool(dst, true), nil
	case 'f':
		r.consumeBytes(len("false"))
		return AppendBool(dst, false), nil
	case 'n':
		r.consumeBytes(len("null"))
		return AppendNil(dst), nil
	}
	return r.appendNumber(dst)
}

// appendArrayOrObject converts an array or object. Its header comes first, but is known last. Most headers have one byte.
func (r *jsonReader) appendArrayOrObject(dst []byte, depth int) (_ []byte, err error) {
	if depth == protocol.MaxDepth {
		return nil, ErrDepth
	}

	isObject := r.consumeBytes(1)[0] == '{'
	at := len(dst)
	n := 0
	for dst = append(dst, 0); r.skipSeparatorsAndPeek() != ']' && r.skipSeparatorsAndPeek() != '}'; n++ {
		from := r.rest
		if dst, err = r.appendValue(dst, depth+1); err != nil {
			return nil, err
		}
		if depth == 0 && n == 4 {
			r.payload = from[:len(from)-len(r.rest)]
		}
	}

	r.consumeBytes(1)
	var head [5]byte
	if isObject {
		return slices.Replace(dst, at, at+1, AppendMap(head[:0], n/2)...), nil
	}
	return slices.Replace(dst, at, at+1, AppendArray(head[:0], n)...), nil
}

func (r *jsonReader) appendNumber(dst []byte) ([]byte, error) {
	n := 1
	for n < len(r.rest) && strings.IndexByte("0123456789.eE+-", r.rest[n]) >= 0 {
		n++
	}

	var err error
	switch text := string(r.consumeBytes(n)); {
	case strings.ContainsAny(text, ".eE"):
		v, failed := strconv.ParseFloat(text, 64)
		dst = AppendFloat(dst, v)
		err = failed
	case text[0] == '-':
		v, failed := strconv.ParseInt(text, 10, 64)
		dst = AppendInt(dst, v)
		err = failed
	default:
		v, failed := strconv.ParseUint(text, 10, 64)
		dst = AppendUint(dst, v)
		err = failed
	}

	if err != nil {
		return nil, ErrNumber
	}
	return dst, nil
}

// appendStringValue converts a string. It does not use json.Unmarshal, which would allocate for each of the 4,096 strings of a hostile
// frame.
func (r *jsonReader) appendStringValue(dst []byte) []byte {
	at := len(dst)
	dst = append(dst, 0)
	for r.consumeBytes(1); r.rest[0] != '"'; {
		if c := r.consumeBytes(1)[0]; c == '\\' {
			dst = utf8.AppendRune(dst, r.readEscapeSequence())
		} else {
			dst = append(dst, c)
		}
	}

	r.consumeBytes(1)
	var head [5]byte
	return slices.Replace(dst, at, at+1, appendStrHead(head[:0], len(dst)-at-1)...)
}

// The characters that JSON writes with a backslash and one more character, and those further characters.
const (
	escapedChars  = "\"\\\b\f\n\r\t/"
	escapeLetters = `"\bfnrt/`
)

// readEscapeSequence reads what follows a backslash. A lone surrogate stays as it is: utf8.AppendRune replaces it.
func (r *jsonReader) readEscapeSequence() rune {
	if c := r.consumeBytes(1)[0]; c != 'u' {
		return rune(escapedChars[strings.IndexByte(escapeLetters, c)])
	}

	first := hexRune(r.consumeBytes(4))
	if bytes.HasPrefix(r.rest, []byte(`\u`)) {
		if pair := utf16.DecodeRune(first, hexRune(r.rest[2:6])); pair != utf8.RuneError {
			r.consumeBytes(6)
			return pair
		}
	}
	return first
}

func hexRune(digits []byte) rune {
	v, _ := strconv.ParseUint(string(digits), 16, 16) // json.Valid has checked them
	return rune(v)
}
