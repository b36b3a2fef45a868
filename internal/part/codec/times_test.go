package codec

import (
	"reflect"
	"testing"
	"time"

	"gamed/internal/wire"
)

func TestFormatTimes(t *testing.T) {
	type state struct {
		At    []time.Time
		Coins int64
	}
	at := time.Date(2030, 1, 2, 0, 0, 0, 0, time.UTC)
	typ := reflect.TypeFor[state]()
	c, _ := For(typ, State)
	saved := Append(c, nil, &state{At: []time.Time{at, at.Add(time.Microsecond), {}}, Coins: at.UnixMilli()})

	for known, want := range map[reflect.Type]string{
		typ: `{"at":["2030-01-02T00:00:00Z","2030-01-02T00:00:00.000001Z",null],"coins":1893542400000}`,
		nil: `{"at":[1893542400000,"2030-01-02T00:00:00.000001Z",null],"coins":1893542400000}`,
	} {
		if got, err := wire.AppendJSON(nil, FormatTimes(known, saved)); string(got) != want {
			t.Errorf("FormatTimes(%v) = %s, %v; want %s", known, got, err, want)
		}
	}
}
