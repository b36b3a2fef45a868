package crowd

import (
	"testing"
	"time"

	"gamed/internal/testkit/tier"
)

func TestSocketLag_CallExcludesLogins(t *testing.T) {
	tier.InFakeTime(t, func(t *testing.T) {
		var lag SocketLag
		expectLag := func(what string, meanwhile func(), want time.Duration) {
			t.Helper()
			result := lag.OfCall()
			meanwhile()
			for range 2 { // only the first write counts
				time.Sleep(time.Second)
				lag.recordWrite()
			}
			if got := result(); got != want {
				t.Errorf("lag of a call %s = %v, want %v", what, got, want)
			}
		}

		lag.recordDial(nil)
		expectLag("before WELCOME", lag.recordLogin, 0)
		expectLag("after WELCOME", func() {}, time.Second)
		expectLag("on a lost connection", func() { lag.recordDial(nil) }, 0)
	})
}
