package gametest

import (
	"testing"

	"gamed/game"
	"gamed/internal/wire"
	"gamed/protocol/payload"
)

// Value is a payload whose methods fail the test when a key is missing or has another type.
type Value struct {
	tb      testing.TB
	Payload game.Payload
}

// String returns the payload as JSON. The keys keep their order.
func (v Value) String() string {
	b, err := wire.AppendJSON(nil, v.Payload)
	if err != nil {
		return "malformed payload: " + err.Error()
	}
	return string(b)
}

func readField[T any](v Value, key string, get func(*payload.Fields, string) T) T {
	v.tb.Helper()
	f := v.Payload.Fields()
	x := get(&f, key)
	if err := f.Err(); err != nil {
		v.tb.Errorf("%s in %s", err, v)
	}
	return x
}

// Has reports whether the key exists and is not nil.
func (v Value) Has(key string) bool { return readField(v, key, (*payload.Fields).Has) }

// Int reads an integer.
func (v Value) Int(key string) int64 { v.tb.Helper(); return readField(v, key, (*payload.Fields).Int) }

// Text reads a string.
func (v Value) Text(key string) string {
	v.tb.Helper()
	return readField(v, key, (*payload.Fields).Text)
}

// Bool reads true or false.
func (v Value) Bool(key string) bool { v.tb.Helper(); return readField(v, key, (*payload.Fields).Bool) }

// Value reads a map inside the map.
func (v Value) Value(key string) Value {
	return Value{v.tb, game.Payload(readField(v, key, (*payload.Fields).Raw))}
}

// Ints reads a list of integers.
func (v Value) Ints(key string) []int64 {
	v.tb.Helper()
	return readList(v, key, "whole numbers", (*wire.Cursor).Int)
}

// Texts reads a list of strings.
func (v Value) Texts(key string) []string {
	v.tb.Helper()
	return readList(v, key, "texts", func(c *wire.Cursor) (string, bool) { s, ok := c.Text(); return string(s), ok })
}

func readList[T any](v Value, key, want string, next func(*wire.Cursor) (T, bool)) (list []T) {
	v.tb.Helper()
	for _, p := range readField(v, key, (*payload.Fields).List) {
		item, ok := next(new(wire.NewCursor(p)))
		if !ok {
			v.tb.Errorf("%s: want %s in %s", key, want, v)
		}
		list = append(list, item)
	}
	return list
}

// JSON returns a payload as a JSON client sends it.
func JSON(text string) game.Payload { return wire.AppendTaggedJSON(nil, []byte(text)) }

// encodePayload turns the argument of a test's call into a payload.
func (w *World) encodePayload(v any) game.Payload {
	w.tb.Helper()
	if v == nil {
		return nil
	}
	return game.Encode(v)
}
