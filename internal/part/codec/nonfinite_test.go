package codec

import (
	"math"
	"slices"
	"testing"
)

func TestOnNonFinite_NamesTheField(t *testing.T) {
	var fields []string
	OnNonFinite(func(_, field string) { fields = append(fields, field) })
	defer onNonFinite.Store(nil)

	type ball struct {
		Name string
		X    float32
	}
	Encode(struct{ Balls []ball }{Balls: []ball{{X: 1}, {X: float32(math.NaN())}}}, Message)
	Encode(map[string]float64{"speed": math.Inf(1)}, Message)
	Encode(ball{X: 1}, Message)
	Encode(math.NaN(), State)
	if want := []string{"balls[1].x", "speed"}; !slices.Equal(fields, want) {
		t.Errorf("reported fields = %q, want %q", fields, want)
	}
}
