package sim

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"gamed/internal/envelope"
)

// The lobby's owner is cut off a moment before a gateway on its side. Clients there leave as soon as they have a push that the majority
// will not get, which may be before their own node has told them. They return to the majority, whose stream has gone on.
func TestSimStreams_ClientLeavesMinorityEarly(t *testing.T) {
	seeds(t, 2, 10, func(w *world) {
		w.startNodes(5, 2, false, "memory")
		w.addPlayers(12, 0)
		w.settle()
		owner := w.ownerOf(envelope.RoomKey(lobby))
		others := w.nodesExcept(owner)
		gateway, majority := others[0], others[1:]
		for i, c := range w.clients {
			c.disconnect(0)
			c.connect(w.slots[i%len(w.slots)])
		}
		w.settle()

		w.quiet = false
		for _, n := range []*node{owner, gateway} {
			for _, m := range majority {
				w.do(fmt.Sprint("cut ", slices.Index(w.slots, n)+1, " ", slices.Index(w.slots, m)+1))
			}
			for _, c := range w.clients {
				c.say()
			}
			w.run(100*time.Millisecond, nil)
		}

		w.run(10*time.Second, func() bool { return owner.isCutOff })
		cutAt := w.now()
		w.run(2*time.Second, func() bool {
			for _, c := range w.clients {
				if c.conn != nil && c.conn.node == gateway && c.pushedAt >= cutAt && !c.isCutOff {
					c.sleep(time.Minute)
				}
			}
			return false
		})
		w.run(15*time.Second, func() bool {
			for _, c := range w.clients {
				isAhead := func(o *client) bool {
					return o.conn != nil && slices.Contains(majority, o.conn.node) && o.offset > c.offset
				}
				if c.conn == nil && slices.ContainsFunc(w.clients, isAhead) {
					c.connect(majority[0])
				}
			}
			return false
		})
	})
}
