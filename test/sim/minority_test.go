package sim

import (
	"fmt"
	"math"
	"slices"
	"testing"
	"time"

	"gamed/internal/cluster/consensus"
	"gamed/internal/entity/stream"
	"gamed/internal/envelope"
)

// The lobby's owner is cut off a moment before a gateway on its side. Clients there leave as soon as they have a push that the majority
// will not get, which may be before their own node has told them. They return to the majority, whose stream has gone on.
func TestSimStreams_ClientLeavesMinorityEarly(t *testing.T) {
	seeds(t, 10, 10, func(w *world) {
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

// The lobby's owner is cut off, and the majority goes on without it. Then the majority is lost, and the cluster is recovered on that owner,
// whose table does not show that it is behind. Its stream must not reuse the offsets that a listener has got from the majority.
func TestSimStreams_JumpAfterRecovery(t *testing.T) {
	seeds(t, 1, 20, func(w *world) {
		w.startNodes(3, 0, true, "files")
		w.addPlayers(2, 0)
		w.settle()
		listener, speaker := w.clients[0], w.clients[1]
		survivor := w.ownerOf(envelope.RoomKey(lobby))
		majority := w.nodesExcept(survivor)
		talk := func(lines int) {
			for range lines {
				speaker.say()
			}
			w.expect(time.Minute, "the speaker's replies", func() bool { return !speaker.isWaiting() })
		}

		w.do(fmt.Sprintf("split %d|%d%d", survivor.slot+1, majority[0].slot+1, majority[1].slot+1))
		for _, c := range w.clients {
			c.disconnect(0)
			c.connect(majority[0])
		}
		talk(2)
		w.expect(time.Minute, "the majority's pushes", func() bool { return listener.offset >= 2 })
		listener.disconnect(time.Hour)
		w.quiet = false // otherwise the listener would reconnect at once
		w.callOdds = math.MaxInt

		w.forks.add(0, w.now())
		for _, n := range majority {
			w.replaceMachine(n)
		}
		w.durableDisks = 1
		w.do("heal")
		survivor.Submit(consensus.Recover{})
		talk(3)

		listener.connect(survivor)
		w.expect(time.Minute, "the listener's state", listener.hasMissed)
		if !stream.IsAfterJump(listener.offset) {
			w.fail("the lobby is at offset %d, want a jump", listener.offset)
		}
	})
}
