// Package envelopetest helps the tests of packages that declare messages or stored sections.
package envelopetest

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"os"
	"reflect"
	"strings"
	"testing"

	"gamed/internal/envelope"
)

var update = flag.Bool("update", false, "write testdata/formats.golden")

// As returns the control message in e. It panics if e is of another kind, or malformed.
func As[M any](e *envelope.Envelope) (m M) {
	if kind := any(&m).(envelope.Message).Kind(); e.Kind != kind {
		panic(fmt.Sprintf("got a message of kind %v, want %v", e.Kind, kind))
	}
	if err := envelope.Unmarshal(e.Payload, &m); err != nil {
		panic(err)
	}
	return m
}

// Bytes is the encoding of an example of a format that is written by hand.
type Bytes struct {
	Name    string
	Encoded []byte
}

// Renamed is a pointer to an empty tagged struct whose type had another name when it was first recorded.
type Renamed struct {
	Was    string
	Format any
}

// Golden compares the formats of a package with its file testdata/formats.golden. A format is Bytes, an Envelope, or a pointer to an empty
// tagged struct. Golden fills all fields of such a struct, and also checks that they survive a round trip.
func Golden(t *testing.T, formats ...any) {
	t.Helper()
	var got strings.Builder
	for _, format := range formats {
		renamed, isRenamed := format.(Renamed)
		if isRenamed {
			format = renamed.Format
		}

		switch f := format.(type) {
		case Bytes:
			fmt.Fprintf(&got, "%s %+q\n", f.Name, f.Encoded)
		case envelope.Envelope:
			fmt.Fprintf(&got, "%v %+q\n", f.Kind, f.Append(nil))
		default:
			v := reflect.ValueOf(f).Elem()
			fill(v, "")
			b := envelope.Marshal(f)
			decoded := reflect.New(v.Type()).Interface()
			if err := envelope.Unmarshal(b, decoded); err != nil || !reflect.DeepEqual(decoded, f) {
				t.Errorf("round trip of %+v = %+v, %v; want it unchanged", f, decoded, err)
			}
			if m, ok := f.(envelope.Message); ok {
				fmt.Fprintf(&got, "kind %d ", m.Kind())
			}
			fmt.Fprintf(&got, "%s %+q\n", cmp.Or(renamed.Was, v.Type().Name()), b)
		}
	}

	const file = "testdata/formats.golden"
	if *update {
		if err := errors.Join(os.MkdirAll("testdata", 0o755), os.WriteFile(file, []byte(got.String()), 0o644)); err != nil {
			t.Fatal(err)
		}
	}

	if want, err := os.ReadFile(file); err != nil || string(want) != got.String() {
		t.Errorf("a format has changed (%v). Other nodes and stores have the old one, so only additions are safe. "+
			"Accept one with -update.\ngot:\n%swant:\n%s", err, &got, want)
	}
}

// fill gives v a value that is not zero. The value depends only on the key of its field, so a field can be renamed.
func fill(v reflect.Value, name string) {
	switch v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			if field := v.Type().Field(i); field.IsExported() {
				key, _, _ := strings.Cut(field.Tag.Get("msgpack"), ",")
				fill(v.Field(i), cmp.Or(key, field.Name))
			}
		}
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fill(v.Elem(), name)
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		fill(v.Index(0), name)
	case reflect.Array:
		fill(v.Index(0), name)
	case reflect.Map:
		key := reflect.New(v.Type().Key()).Elem()
		value := reflect.New(v.Type().Elem()).Elem()
		fill(key, name)
		fill(value, name)
		v.Set(reflect.MakeMap(v.Type()))
		v.SetMapIndex(key, value)
	case reflect.String:
		v.SetString(strings.ToUpper(name))
	case reflect.Bool:
		v.SetBool(true)
	default:
		v.Set(reflect.ValueOf(len(name)).Convert(v.Type()))
	}
}
