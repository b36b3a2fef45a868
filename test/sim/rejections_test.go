package sim

import (
	"fmt"
	"testing"
	"time"

	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/protocol"
)

// The owner runs the calls just after the network has split, while its lease still holds. Its copy never learns of their rejections, so
// the majority would execute a retry.
func TestSimPartition_HidesUnconfirmedRejection(t *testing.T) {
	type arguments = map[string]any
	for name, c := range map[string]struct {
		topic, durableEvent, rejectedEvent string
		durable, rejected                  arguments
	}{
		"player": {topic: "bank:", durableEvent: "deposit", durable: arguments{"amount": 1},
			rejectedEvent: "withdraw", rejected: arguments{"amount": 2}},
		"room": {topic: shopRoom, durableEvent: "order", durable: arguments{"name": "chest"},
			rejectedEvent: "open", rejected: arguments{"name": "chest"}},
	} {
		t.Run(name, func(t *testing.T) {
			seeds(t, 1, 20, func(w *world) {
				w.buildCluster(3, 0, false, "files")
				owner := w.ownerOf(envelope.RoomKey(shopRoom))
				p := w.addPhone(w.nameOwnedBy("ann", owner), c.topic, 0)
				p.connect(owner)
				w.callAll(c.durableEvent, c.durable, p)
				w.run(5*time.Second, nil)

				others := w.nodesExcept(owner)
				w.do(fmt.Sprintf("split %d|%d%d", owner.slot+1, others[0].slot+1, others[1].slot+1))
				var got protocol.Code
				p.call(c.rejectedEvent, c.rejected, func(code protocol.Code, _ part.Payload) { got = code })
				hasReply := func() bool { return got != "" }
				if w.run(20*time.Second, hasReply) || p.retries < 2 {
					w.fail("the cut-off node returned %q after %d retries, want only unavailable", got, p.retries)
				}

				w.do("mend")
				if !w.run(time.Minute, hasReply) || got == protocol.CodeOK {
					w.fail("after the network partition the call returned %q, want a rejection", got)
				}
			})
		})
	}
}
