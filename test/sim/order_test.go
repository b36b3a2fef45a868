package sim

import (
	"strings"
	"testing"
	"time"

	"gamed/internal/base/timing"
	"gamed/internal/envelope"
)

// A full mailbox rejects a series of calls, and the rejections are lost too. The senders find that out with probes, whose round trips
// vary, so a later call may time out before an earlier one. Each client checks that it hears every speaker's messages in order.
func TestSimOrder_SurvivesSilentLoss(t *testing.T) {
	seeds(t, 2, 20, func(w *world) {
		w.buildCluster(3, 1, true, "memory")
		members := w.addMembers(w.slots[0])
		for range 3 {
			w.drops = func(e *envelope.Envelope) bool {
				return e.Kind == envelope.Call && strings.HasPrefix(e.From, envelope.PlayerPrefix)
			}
			for range 8 {
				for _, c := range members {
					c.say()
				}
				w.run(100*time.Millisecond, nil)
			}
			w.drops = nil

			w.run(timing.CallResend-time.Second, nil)
			for range 10 {
				w.minDelay = pick(w.rnd, 0, 150*time.Millisecond)
				w.run(300*time.Millisecond, nil)
			}
			w.minDelay = 0
			w.settle()
		}
		w.checkUndisturbed(members)
	})
}
