package codec

import (
	"reflect"
	"time"

	"gamed/internal/wire"
)

// FormatTimes returns a saved value of type t with its times as RFC 3339 strings, for people to read. Data that is not one msgpack value is
// returned unchanged.
//
// t is nil if the type is unknown, as for the rows of a table. A time is then recognized by its form, if it is in this century and has
// a fraction of a millisecond, as almost all readings of a clock have.
func FormatTimes(t reflect.Type, saved []byte) []byte {
	whole := wire.NewCursor(saved)
	if !whole.Skip() || len(whole.Rest()) > 0 {
		return saved
	}
	return appendFormatted(nil, t, saved)
}

func appendFormatted(dst []byte, t reflect.Type, value []byte) []byte {
	for t != nil && t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	if at, ok := savedTime(t, value); ok {
		return wire.AppendStr(dst, at.UTC().Format(time.RFC3339Nano))
	}

	c := wire.NewCursor(value)
	if count, isMap := c.Map(); isMap {
		dst = wire.AppendMap(dst, count)
		for range count {
			key, _ := c.Raw()
			element, _ := c.Raw()
			dst = appendFormatted(append(dst, key...), elementType(t, key), element)
		}
		return dst
	}
	if items := itemsOf(value); items != nil {
		dst = wire.AppendArray(dst, len(items))
		for _, item := range items {
			dst = appendFormatted(dst, elementType(t, nil), item)
		}
		return dst
	}
	return append(dst, value...)
}

func savedTime(t reflect.Type, value []byte) (_ time.Time, ok bool) {
	ms, rest, ok := readMillis(&reader{Cursor: wire.NewCursor(value)}, State)
	at := time.UnixMilli(ms).Add(rest)
	if t != nil {
		return at, ok && t == timeType
	}
	hasFraction := rest > 0 && rest < time.Millisecond
	return at, ok && hasFraction && at.Year()/100 == 20
}

// elementType returns the type of a container's elements, or of the field with an encoded key. It returns nil if that is unknown.
func elementType(t reflect.Type, key []byte) reflect.Type {
	if t == nil {
		return nil
	}
	if kind := t.Kind(); kind == reflect.Map || kind == reflect.Slice || kind == reflect.Array {
		return t.Elem()
	}

	c, err := For(t, State)
	for i := 0; err == nil && i < len(c.fields); i++ {
		if string(c.fields[i].key) == string(key) {
			return c.fields[i].typ
		}
	}
	return nil
}
