package actor

import (
	"testing"
	"time"

	"gamed/internal/cluster/clock"
	"gamed/internal/envelope/envelopetest"
	"gamed/internal/testkit/tier"
)

func TestFormats(t *testing.T) {
	tier.InFakeTime(t, func(t *testing.T) { // for a fixed time
		var timers Timers
		timers.Set("chat:a", "once", time.Now().Add(time.Second))
		timers.SetPeriod("chat:a", Tick, time.Now(), time.Minute)
		envelopetest.Golden(t, envelopetest.Bytes{Name: "timers", Encoded: timers.Append(nil, clock.New())})
	})
}
