package room

import (
	"testing"
	"time"

	"gamed/internal/envelope"
	"gamed/internal/part"
)

func TestARoomsCallInheritsTheDeadline(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		for ttl, want := range map[time.Duration]time.Duration{2 * time.Second: 2 * time.Second, 10 * time.Second: part.CallTimeout,
			0: part.CallTimeout} {
			e := call("ann", uint64(ttl)+1, "ask", part.NewMap().Int("times", 1).Payload())
			e.TTL = ttl
			r.post(e)
			if list := r.of(envelope.Call); len(list) != 1 || list[0].TTL != want {
				t.Errorf("with %v left: %+v, want one with %v", ttl, list, want)
			}
		}
	})
}
