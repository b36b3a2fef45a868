package sim

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"gamed/internal/entity/stream"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard"
)

// The random scenarios accept any retry or reconnect. These check the stricter guarantee for a single fault: clients hardly notice it.

// ownerOf returns the node that owns a key according to the table of the first node that is alive.
func (w *world) ownerOf(key string) *node {
	first := max(0, slices.IndexFunc(w.slots, func(n *node) bool { return !n.dead }))
	owner, _ := w.slots[first].machine.Table().OwnerOf(shard.PartitionOf(key))
	return w.slots[owner.Name[1]-'1']
}

// nameOwnedBy extends a name until the player of that name belongs to a node.
func (w *world) nameOwnedBy(name string, owner *node) string {
	for w.ownerOf(envelope.PlayerPrefix+name) != owner {
		name += "x"
	}
	return name
}

// addMembers adds a member of the lobby for each pair of gateway and owner.
func (w *world) addMembers(gateways ...*node) (members []*client) {
	for _, gateway := range gateways {
		for _, owner := range w.slots {
			member := w.addClient(w.nameOwnedBy(fmt.Sprint("m", len(w.clients)), owner))
			member.call(lobby, "join", nil, 0, nil)
			member.connect(gateway)
			members = append(members, member)
		}
	}
	w.settle()
	return members
}

func (w *world) nodesExcept(n *node) []*node {
	return slices.Delete(slices.Clone(w.slots), n.slot, n.slot+1)
}

// pipeline makes the clients chat and deposit for the duration d, with up to 8 calls in flight each. They pause before one of them
// could fall further behind than the stream.MaxPushes that a room replays.
func (w *world) pipeline(clients []*client, d time.Duration) {
	w.run(d, func() bool {
		c := clients[w.rnd.IntN(len(clients))]
		if len(c.open) < 8 && possibleBacklog(clients) < stream.MaxPushes.Value()-len(clients) { // a reply may overtake its push
			c.say()
			c.call("bank:", "deposit", part.NewMap().Int("amount", 1).Payload(), 1, nil)
		}
		return false
	})
}

// possibleBacklog returns how many pushes the slowest client lacks if each open call causes one more.
func possibleBacklog(clients []*client) int {
	oldest, newest, open := clients[0].offset, clients[0].offset, 0
	for _, c := range clients {
		oldest, newest = min(oldest, c.offset), max(newest, c.offset)
		open += len(c.open)
	}
	return int(newest-oldest) + open
}

// checkUndisturbed fails the run if a client had to reconnect, to retry a call or to reload the lobby.
func (w *world) checkUndisturbed(clients []*client) {
	for _, c := range clients {
		if c.connects != 1 || c.refused != 0 || c.hasMissed() {
			w.fail("%s: %d connections, last retried ref %d, missed pushes: %v; want 1, 0, false",
				c.name, c.connects, c.refused, c.hasMissed())
		}
	}
}

// Each node is the victim once, so it is the room's owner, the sender's owner, both, and Raft's leader.
func TestSimFailover_IsInvisibleOnOtherNodes(t *testing.T) {
	for _, fault := range []string{"kill V", "drain V", "split V|A,B", "lose V A"} {
		for victim := range 3 {
			t.Run(fmt.Sprint(strings.Fields(fault)[0], victim+1), func(t *testing.T) {
				seeds(t, 1, 20, func(w *world) {
					w.buildCluster(3, 1, true, "memory")
					others := w.nodesExcept(w.slots[victim])
					members := w.addMembers(others...)

					w.pipeline(members, 500*time.Millisecond)
					w.do(strings.NewReplacer("V", fmt.Sprint(victim+1), "A", others[0].id.Name[1:], "B", others[1].id.Name[1:]).Replace(fault))
					w.pipeline(members, 6*time.Second)
					w.do("mend")
					w.settle()
					w.checkUndisturbed(members)
				})
			})
		}
	}
}

func TestSimFailover_ClientsOfLostGatewayResume(t *testing.T) {
	for _, fault := range []string{"kill 2", "drain 2"} {
		seeds(t, 1, 20, func(w *world) {
			w.buildCluster(3, 1, true, "memory")
			members := w.addMembers(w.slots[1])
			w.pipeline(members, 500*time.Millisecond)
			w.do(fault)
			w.pipeline(members, 5*time.Second)
			w.settle()

			for _, c := range members { // the client itself checks that it has kept its session
				if c.connects < 2 || c.hasMissed() {
					w.fail("%s: %d connections, missed pushes: %v; want a resume without a gap", c.name, c.connects, c.hasMissed())
				}
			}
		})
	}
}

// The client itself checks that it gets no state while the room has the pushes.
func TestSimResume_ReplaysWholeHistory(t *testing.T) {
	seeds(t, 1, 20, func(w *world) {
		w.buildCluster(2, 1, true, "memory")
		members := w.addMembers(w.slots...)
		speaker, absent := members[0], members[1]
		absent.sleep(time.Minute)
		for range stream.MaxPushes.Value() {
			speaker.say()
			w.run(100*time.Millisecond, nil)
		}

		absent.connect(w.slots[0])
		w.expect(time.Second, "the replay", func() bool { return absent.offset == speaker.offset })
	})
}

// The link breaks while HELLOs, WELCOMEs or replayed pushes are in flight.
func TestSimFailover_LinkBreaksDuringResume(t *testing.T) {
	seeds(t, 1, 20, func(w *world) {
		w.buildCluster(2, 1, true, "memory")
		members := w.addMembers(w.slots...)
		for delay := time.Duration(0); delay < 10*step; delay += step {
			members[0].say()
			for _, c := range members[1:] {
				gateway := c.conn.node
				c.disconnect(0)
				c.connect(gateway)
			}
			w.run(delay, nil)
			w.do("lose 1 2")
			if !w.run(5*time.Second, func() bool { return !slices.ContainsFunc(members, (*client).isWaiting) }) {
				w.fail("a client is not served 5 s after the link broke")
			}
			w.run(time.Second, nil)
		}

		if slices.ContainsFunc(members, func(c *client) bool { return c.hasMissed() }) {
			w.fail("a client has missed pushes")
		}
	})
}

// A node joins under load. While partitions move to it, either it or one of their previous owners fails.
func TestSimFailover_WhileNodeJoins(t *testing.T) {
	for _, fault := range []string{"mend", "kill 4", "kill 2", "drain 4", "drain 2"} {
		seeds(t, 1, 20, func(w *world) {
			w.buildCluster(3, 1, true, "memory")
			members := w.addMembers(w.slots[0])
			joiner := w.addNode()
			for deadline := w.now() + 10*time.Second; !w.failed && !joiner.ownsPartitions(); w.pipeline(members, step) {
				if w.now() > deadline {
					w.fail("the new node owns nothing after 10 s")
				}
			}

			w.do(fault)
			w.pipeline(members, 2*time.Second)
			w.settle()
			w.checkUndisturbed(members)
		})
	}
}

func (n *node) ownsPartitions() bool {
	for partition := range uint16(shard.Partitions) {
		if n.core.Router.Owns(partition) {
			return true
		}
	}
	return false
}

func TestSimFailover_PushesDegradedToAll(t *testing.T) {
	seeds(t, 1, 20, func(w *world) {
		w.buildCluster(3, 1, true, "memory")
		members := w.addMembers(w.slots[0])
		expect := func(want ...bool) {
			w.run(2*time.Second, nil)
			for _, c := range members {
				if !slices.Equal(c.degraded, want) {
					w.fail("%s: degraded pushes = %v, want %v", c.name, c.degraded, want)
				}
			}
		}

		w.do("kill 2")
		expect(true)
		w.settle()
		expect(true, false)
	})
}

// A client that is disconnected while the cluster recovers misses the broadcast.
func TestSimFailover_PushesRecoveryAfterResume(t *testing.T) {
	seeds(t, 1, 20, func(w *world) {
		w.buildCluster(3, 1, true, "memory")
		members := w.addMembers(w.slots[0])
		w.do("kill 2")
		w.run(2*time.Second, nil)
		for _, c := range members {
			c.disconnect(0)
		}

		w.clients = nil
		w.settle()
		w.run(2*time.Second, nil)
		w.clients = members
		for _, c := range members {
			c.connect(w.slots[0])
		}
		w.run(2*time.Second, nil)
		for _, c := range members {
			if want := []bool{true, false}; !slices.Equal(c.degraded, want) {
				w.fail("%s: degraded pushes = %v, want %v", c.name, c.degraded, want)
			}
		}
	})
}

func TestSimNetworkPartition_ClientsLearnOfRecovery(t *testing.T) {
	seeds(t, 1, 10, func(w *world) {
		w.play("nodes 5 available files default\n0s split 1,2|3,4,5\n20s mend")
		w.quiet = true
		w.settle()
		w.run(2*time.Second, nil)
		for _, c := range w.clients {
			isLastPushOn := len(c.degraded) > 0 && c.degraded[len(c.degraded)-1]
			if c.seesDegraded || isLastPushOn && !c.isVisitor { // a visitor may have begun a new session
				w.fail("%s still sees the cluster as degraded after recovery; pushes: %v", c.name, c.degraded)
			}
		}
	})
}

// No node is left to report a closed socket whose gateway was also the player's owner.
func TestSimFailover_SessionsOfLostGatewayExpire(t *testing.T) {
	seeds(t, 1, 20, func(w *world) {
		w.sessionTTL = 5 * time.Second
		w.buildCluster(3, 1, true, "memory")
		staying := w.addMembers(w.slots[0])
		w.addMembers(w.slots[1])
		w.do("kill 2")
		w.clients = staying
		w.run(2*w.sessionTTL+2*time.Minute, nil) // an outage has displaced them

		staying[0].call(lobby, "who", nil, 0, nil)
		w.settle()
		if got := staying[0].memberCount; got != int64(len(staying)) {
			w.fail("the lobby has %d members, want %d", got, len(staying))
		}
	})
}
