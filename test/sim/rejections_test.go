package sim

import (
	"bytes"
	"fmt"
	"slices"
	"testing"
	"time"

	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/internal/wire"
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
				owner.core.Gateway.HasMajority = nil // otherwise the gateway would hide what the owner does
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

// The majority executes a call whose reply is lost. The retry reaches a node that is cut off, and whose copy would reject it.
func TestSimPartition_HidesRejectionOfRetry(t *testing.T) {
	type arguments = map[string]any
	for name, c := range map[string]struct {
		topic, enablingEvent, event string
		enabling, payload           arguments
	}{
		"player": {topic: "bank:", enablingEvent: "deposit", enabling: arguments{"amount": 1},
			event: "withdraw", payload: arguments{"amount": 1}},
		"room": {topic: lobby, enablingEvent: "join", event: "say", payload: arguments{"text": "hello"}},
	} {
		t.Run(name, func(t *testing.T) {
			seeds(t, 1, 20, func(w *world) {
				w.buildCluster(3, 0, false, "files")
				p := w.addPhone(w.nameOwnedBy("ann", w.slots[0]), c.topic, 0)
				p.connect(w.slots[0])
				w.run(5*time.Second, nil)
				w.do("split 12|3")
				w.run(12*time.Second, nil)
				w.callAll(c.enablingEvent, c.enabling, p)

				var got, gotFirstSent protocol.Code
				p.ignoresInput = true
				p.call(c.event, c.payload, func(code protocol.Code, _ part.Payload) { got = code })
				w.run(time.Second, nil)
				p.disconnect(0)
				p.ignoresInput = false
				p.connect(w.slots[2])
				p.callTopic("chat:other", "say", c.payload, func(code protocol.Code, _ part.Payload) { gotFirstSent = code })
				hasReply := func() bool { return got != "" }
				if w.run(5*time.Second, hasReply) {
					w.fail("the cut-off node returned %q for a call that was executed, want only unavailable", got)
				}
				if gotFirstSent.Class() == protocol.ClassRetry || gotFirstSent == "" {
					w.fail("a call that only the cut-off node has seen returned %q, want a rejection", gotFirstSent)
				}

				w.do("mend")
				if !w.run(time.Minute, hasReply) || got != protocol.CodeOK {
					w.fail("after the network partition the call returned %q, want ok", got)
				}
			})
		})
	}
}

// A room executes a call, and then all nodes are cut off. The player's node stands in for the room, and rejects the retry. When the network
// heals it drops that room, but keeps the player, who must not remember the rejection.
func TestSimPartition_ForgetsRejectionOfStandIn(t *testing.T) {
	seeds(t, 3, 20, func(w *world) {
		w.buildCluster(3, 0, false, "files")
		other := w.nodesExcept(w.ownerOf(envelope.RoomKey(shopRoom)))[0]
		p := w.addPhone(w.nameOwnedBy("ann", other), shopRoom, 0)
		p.connect(other)
		w.run(5*time.Second, nil)

		var got protocol.Code
		p.call("bid", named{"vase"}, func(code protocol.Code, _ part.Payload) { got = code })
		w.run(time.Second, func() bool { _, hasRun := w.bids.Load("vase"); return hasRun })
		w.do("reset 1|2|3")
		if !w.run(20*time.Second, func() bool { return p.retries >= 2 }) || got != "" {
			w.fail("the cut-off node returned %q after %d retries, want only unavailable", got, p.retries)
		}

		w.do("mend")
		w.run(time.Minute, func() bool { return got != "" })
		if hasEffect := bytes.Contains(w.callAll("list", nil, p)[0], []byte("vase")); hasEffect != (got == protocol.CodeOK) {
			w.fail("the call returned %q; it took effect: %v", got, hasEffect)
		}
	})
}

// The owner dies with a durable change that only its own disk has. Its successor rejects the retry, and then the power fails. The start
// from files takes the highest version of all disks, which must be that of the rejection.
func TestSimPowerCut_KeepsRejectionOfRetry(t *testing.T) {
	for name, c := range map[string]struct {
		topic, key, event, read string
		deaths                  int // of the partition's three holders
	}{
		"player":              {topic: shopPurse, key: annKey, event: "offer", read: "mine", deaths: 1},
		"room":                {topic: shopRoom, key: envelope.RoomKey(shopRoom), event: "bid", read: "list", deaths: 1},
		"player, lone holder": {topic: shopPurse, key: annKey, event: "offer", read: "mine", deaths: 2},
		"room, lone holder":   {topic: shopRoom, key: envelope.RoomKey(shopRoom), event: "bid", read: "list", deaths: 2},
	} {
		t.Run(name, func(t *testing.T) {
			seeds(t, 2, 20, func(w *world) {
				w.buildCluster(1+2*c.deaths, 0, true, "files")
				owner := w.ownerOf(c.key)
				holders := append([]envelope.NodeID{owner.id}, owner.machine.Table().CopiesOf(shard.PartitionOf(c.key))...)
				isDoomed := func(n *node) bool { return slices.Contains(holders[:c.deaths], n.id) }
				survivor := slices.DeleteFunc(slices.Clone(w.slots), isDoomed)[0]
				player := "ann"
				if c.topic == shopRoom {
					player = w.nameOwnedBy(player, survivor)
				}
				p := w.addPhone(player, c.topic, 0)
				p.connect(survivor)
				w.callAll(c.read, nil, p)
				w.run(5*time.Second, nil)

				var got protocol.Code
				p.call(c.event, named{"vase"}, func(code protocol.Code, _ part.Payload) { got = code })
				w.run(time.Second, func() bool { _, hasRun := w.bids.Load("vase"); return hasRun })
				for _, other := range w.nodesExcept(owner) {
					w.do(fmt.Sprint("mute ", owner.slot+1, " ", other.slot+1))
					w.do(fmt.Sprint("slow-disk ", other.slot+1, " 200ms")) // or what the failover itself changes is written before the retry
				}
				w.run(300*time.Millisecond, nil)
				w.killAll(false, isDoomed)
				if !w.run(20*time.Second, func() bool { return got != "" }) || got != protocol.CodeInvalid {
					w.fail("the retry returned %q, want invalid", got)
				}

				w.do("cut-power")
				w.do("mend")
				w.settle()
				if state := w.callAll(c.read, nil, p)[0]; bytes.Contains(state, []byte("vase")) {
					w.fail("the call was rejected, but took effect")
				}
			})
		})
	}
}

// A client can cause rejections at will, so they must not make an entity wait for the disks again and again.
func TestSimRejection_WaitsForOneWriteAtMost(t *testing.T) {
	const writeTime = time.Second
	for name, c := range map[string]struct {
		hasStaleDisk bool
		isWritten    bool   // the room has changed earlier in this term
		waits        []bool // for each rejection
	}{
		"no stale disk":  {waits: []bool{false, false}},
		"a stale disk":   {hasStaleDisk: true, waits: []bool{true, false, false}},
		"a written room": {hasStaleDisk: true, isWritten: true, waits: []bool{false, false}},
	} {
		t.Run(name, func(t *testing.T) {
			seeds(t, 1, 20, func(w *world) {
				w.buildCluster(3, 0, true, "files")
				owner := w.ownerOf(envelope.RoomKey(shopRoom))
				p := w.addPhone(w.nameOwnedBy("ann", owner), shopRoom, 0)
				p.connect(owner)
				if c.isWritten {
					w.callAll("bid", named{"chair"}, p)
				}
				if c.hasStaleDisk {
					w.nodesExcept(owner)[0].kill(false)
				}
				w.run(5*time.Second, nil)
				for _, n := range w.slots {
					w.do(fmt.Sprint("slow-disk ", n.slot+1, " ", writeTime))
				}

				w.bids.Store("vase", true)
				for i, mustWait := range c.waits {
					var got protocol.Code
					began := w.now()
					p.call("bid", named{"vase"}, func(code protocol.Code, _ part.Payload) { got = code })
					w.run(3*writeTime, func() bool { return got != "" })
					if took := w.now() - began; got != protocol.CodeInvalid || (took >= writeTime/2) != mustWait {
						w.fail("call %d returned %q after %v; want invalid, and a wait for the disks: %v", i+1, got, took, mustWait)
					}
				}
			})
		})
	}
}

// Both sides of a network partition give the same offsets to different pushes. A client that changes sides must get the room's state.
func TestSimPartition_ClientChangesSides(t *testing.T) {
	for name, sides := range map[string][]int{"it is cut off with its node": {2, 0}, "it visits the cut-off node": {0, 2, 0}} {
		t.Run(name, func(t *testing.T) {
			seeds(t, 1, 20, func(w *world) {
				w.buildCluster(3, 0, false, "files")
				ann := w.addPhone(w.nameOwnedBy("ann", w.slots[0]), lobby, 0)
				speakers := []*phone{w.addPhone("bob", lobby, 0), w.addPhone("cat", lobby, 0)}
				ann.connect(w.slots[sides[0]])
				speakers[0].connect(w.slots[0])
				speakers[1].connect(w.slots[2])
				w.callAll("join", nil, ann, speakers[0], speakers[1])
				w.run(time.Second, nil)
				w.do("split 12|3")
				for range 3 { // the majority may number these before it drops the sockets of node 3
					speakers[0].call("say", map[string]string{"text": "early"}, ignoreReply)
				}
				w.run(12*time.Second, nil)

				for _, side := range sides[1:] {
					if side == 2 {
						for range 4 {
							w.callAll("say", map[string]string{"text": "ahead"}, speakers[1])
						}
					}
					w.callAll("say", map[string]string{"text": "cut off"}, speakers[1])
					for side == 0 && ann.offsets[lobby] >= speakers[0].offsets[lobby] && !w.failed {
						w.callAll("say", map[string]string{"text": "majority"}, speakers[0])
					}
					w.run(time.Second, nil)

					hasState := false
					ann.onPush = func(push wire.Push) { hasState = hasState || string(push.Event) == "state" }
					ann.disconnect(0)
					ann.connect(w.slots[side])
					if !w.run(5*time.Second, func() bool { return hasState }) {
						w.fail("the client got no state on node %d", side+1)
					}
				}
			})
		})
	}
}
