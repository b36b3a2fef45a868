package part

import (
	"io"
	"reflect"
	"testing"
)

// A worker has one Context, so a field that Begin misses would apply to all later handlers, of any entity.
func TestBegin_ResetsWholeOutcome(t *testing.T) {
	var c Context
	*c.Outcome() = Outcome{Reply: Reply{Set: true}, Effects: make([]Effect, 1)}
	for field, value := range reflect.ValueOf(c.Outcome()).Elem().Fields() {
		switch {
		case value.Kind() == reflect.Bool:
			value.SetBool(true)
		case value.Kind() == reflect.Pointer:
			value.Set(reflect.New(field.Type.Elem()))
		case field.Type == reflect.TypeFor[error]():
			value.Set(reflect.ValueOf(io.EOF))
		case value.IsZero():
			t.Fatalf("give Outcome.%s a value in this test", field.Name)
		}
	}

	c.Begin()
	if got := *c.Outcome(); !reflect.DeepEqual(got, Outcome{Effects: []Effect{}}) {
		t.Errorf("Outcome after Begin = %+v, want an empty one", got)
	}
}
