package config

import (
	"testing"
	"time"
)

func TestParseDuration_AcceptsDays(t *testing.T) {
	for text, hours := range map[string]time.Duration{"7d": 168, "1d12h": 36, "1.5d": 36, "-1d": -24, "2h": 2, "d": 0, "999999d": 0} {
		if got, err := ParseDuration(text); got != hours*time.Hour || (err != nil) != (hours == 0) {
			t.Errorf("ParseDuration(%q) = %v, %v, want %v", text, got, err, hours*time.Hour)
		}
	}
}
