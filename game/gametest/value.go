package gametest

import (
	"testing"

	"gamed/game"
	"gamed/internal/entity/part"
	"gamed/protocol"
)

// Value is a payload whose methods fail the test when a key is missing or has another type.
type Value struct {
	tb      testing.TB
	Payload game.Payload
}

// String returns the payload as JSON. The keys keep their order.
func (v Value) String() string {
	b, err := protocol.AppendJSON(nil, v.Payload)
	if err != nil {
		return "malformed payload: " + err.Error()
	}
	return string(b)
}

func read[T any](v Value, key string, get func(*part.Fields, string) T) T {
	v.tb.Helper()
	f := v.Payload.Fields()
	x := get(&f, key)
	if err := f.Err(); err != nil {
		v.tb.Errorf("%s in %s", err, v)
	}
	return x
}

// Has reports whether the key exists and is not nil.
func (v Value) Has(key string) bool { return read(v, key, (*part.Fields).Has) }

// Int reads a whole number.
func (v Value) Int(key string) int64 { v.tb.Helper(); return read(v, key, (*part.Fields).Int) }

// Text reads a text.
func (v Value) Text(key string) string { v.tb.Helper(); return read(v, key, (*part.Fields).Text) }

// Bool reads true or false.
func (v Value) Bool(key string) bool { v.tb.Helper(); return read(v, key, (*part.Fields).Bool) }

// Value reads a map inside the map.
func (v Value) Value(key string) Value { return Value{v.tb, read(v, key, (*part.Fields).Raw)} }

// Ints reads a list of whole numbers.
func (v Value) Ints(key string) []int64 {
	v.tb.Helper()
	var out []int64
	for _, p := range read(v, key, (*part.Fields).List) {
		cur := protocol.NewCursor(p)
		n, ok := cur.Int()
		if !ok {
			v.tb.Errorf("%s: want whole numbers in %s", key, v)
		}
		out = append(out, n)
	}
	return out
}

// Texts reads a list of texts.
func (v Value) Texts(key string) []string {
	v.tb.Helper()
	var out []string
	for _, p := range read(v, key, (*part.Fields).List) {
		cur := protocol.NewCursor(p)
		s, ok := cur.Text()
		if !ok {
			v.tb.Errorf("%s: want texts in %s", key, v)
		}
		out = append(out, string(s))
	}
	return out
}

// JSON returns a payload as a JSON client sends it.
func JSON(text string) game.Payload { return protocol.AppendTaggedJSON(nil, []byte(text)) }

// encode turns the argument of a test's call into a payload.
func (w *World) encode(v any) game.Payload {
	w.tb.Helper()
	if v == nil {
		return nil
	}
	return game.Encode(v)
}
