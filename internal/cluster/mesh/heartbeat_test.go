package mesh

import (
	"testing"
	"time"
)

func TestLane_TimesOutOnlyForPeersDelay(t *testing.T) {
	const period, ms, never = 500 * time.Millisecond, time.Millisecond, time.Hour
	for name, c := range map[string]struct {
		checkInterval  time.Duration // period/2 on a node with spare CPU
		readAt, pongAt time.Duration // from when the peer's pings are read, and when the pong for the ping at 0 is
		callbackEvery  time.Duration // the checks at its multiples find the reader in a callback
		want           time.Duration
	}{
		"dead peer":                {checkInterval: 250 * ms, readAt: never, pongAt: never, want: 1750 * ms},
		"deaf peer":                {checkInterval: 250 * ms, pongAt: never, want: 2500 * ms},
		"busy peer":                {checkInterval: 250 * ms, pongAt: 2200 * ms, want: never},
		"busy node":                {checkInterval: 900 * ms, readAt: 3000 * ms, pongAt: 3000 * ms, want: never},
		"paused node":              {checkInterval: 8000 * ms, readAt: 8001 * ms, pongAt: 8001 * ms, want: never},
		"dead peer of a busy node": {checkInterval: 400 * ms, readAt: never, pongAt: never, want: 2800 * ms},
		"deaf peer that talks":     {checkInterval: 250 * ms, pongAt: never, callbackEvery: 2000 * ms, want: 2750 * ms},
		"blocked reader":           {checkInterval: 250 * ms, readAt: never, pongAt: never, callbackEvery: 250 * ms, want: never},
	} {
		l := &lane{kind: Control}
		seq := l.recordPing(0)
		now := c.checkInterval
		for ; now < never; now += c.checkInterval {
			if now >= c.readAt {
				l.lastReadAt.Store(int64(now))
			}
			if now >= c.pongAt {
				l.recordPong(seq, now)
			}
			l.isInCallback.Store(c.callbackEvery > 0 && now%c.callbackEvery == 0)
			if l.checkTimeout(now, period/2, period) {
				break
			}
		}
		if now != c.want {
			t.Errorf("%s: timed out after %v, want %v (%v means never)", name, now, c.want, never)
		}
	}
}
