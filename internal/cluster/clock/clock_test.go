package clock

import (
	"testing"
	"time"
)

func TestFollow(t *testing.T) {
	for _, c := range []struct {
		name        string
		theirs, rtt time.Duration // how far the followed clock is ahead of this one
		jump        bool
		want        time.Duration // how far this clock should move
	}{
		{"within the round trip", 3 * time.Millisecond, 10 * time.Millisecond, false, 0},
		{"forward at once", 5 * time.Second, 0, false, 5 * time.Second},
		{"forward to the edge of what is known", 5 * time.Second, 2 * time.Second, false, 4 * time.Second},
		{"back by going slower", -5 * time.Second, 0, false, -50 * time.Millisecond},
		{"a node that joins takes it over", -time.Hour, 0, true, -time.Hour},
	} {
		t.Run(c.name, func(t *testing.T) {
			clock := New()
			now := clock.startedAt.Add(time.Second)
			before := clock.Of(now)
			clock.Follow(before.Add(c.theirs-c.rtt/2), c.rtt, now, c.jump)
			if got := clock.Of(now).Sub(before); got != c.want {
				t.Errorf("clock adjustment = %v, want %v", got, c.want)
			}
		})
	}
}
