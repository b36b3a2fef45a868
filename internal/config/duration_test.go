package config

import (
	"testing"
)

func TestParseDuration_AcceptsDays(t *testing.T) {
	for text, hours := range map[string]float64{"7d": 168, "1d12h": 36, "1.5d": 36, "-1d": -24, "2h": 2, "d": 0, "999999d": 0} {
		if got, err := ParseDuration(text); got.Hours() != hours || (err != nil) != (hours == 0) {
			t.Errorf("ParseDuration(%q) = %v, %v, want %v hours", text, got, err, hours)
		}
	}
}
