package relay

import (
	"maps"
	"slices"

	"gamed/internal/base/sched"
	"gamed/internal/entity/membership"
	"gamed/internal/entity/stream"
	"gamed/internal/envelope"
)

// This file is the relay's side of a room's receipts, see docs/how-it-works/overload.md. Whatever goes wrong here shows in the
// next receipt, and the room then repairs again.

// sendReceipt replies to AskReceipt, unless a repair is still open. Without a socket in the topic, nobody here has missed anything.
func (r *relayWorker) sendReceipt(request *envelope.Envelope) {
	for sub := range sched.Range(r.holds) {
		if sub.held.isRepair && sub.held.topic == request.Topic {
			return
		}
	}

	receipt := stream.Receipt{Node: r.relays.router.Self(), Asked: request.Ref, Received: stream.Ranges{{Last: request.Ref}}}
	if rl := r.topics[request.Topic]; rl != nil {
		receipt.Received = rl.received
		receipt.Unrepaired = slices.Sorted(maps.Keys(rl.unrepaired))
		receipt.Behind = rl.paced.listBehind(rl.topic)
	}
	r.relays.sendToRoom(request.Topic, &receipt)
}

// beginRepair holds a member's stream back, and asks the player's entity for the topic's state.
func (r *relayWorker) beginRepair(rl *topicRelay, e *envelope.Envelope) {
	if sub := rl.members[e.Member()]; sub != nil {
		if sub.held != nil {
			return
		}
		delete(rl.unrepaired, sub.name)
		r.hold(sub, &heldPushes{topic: rl.topic, isRepair: true})
		ask := envelope.Pack(envelope.PlayerPrefix+sub.name, &membership.AskMember{Topic: rl.topic, HeldConn: sub.conn})
		_ = r.relays.router.Route(ask) // otherwise the hold times out
	}
	rl.received.Add(e.Ref)
}

// finishRepair writes the push "state" at its offset among the pushes that are held back.
func (r *relayWorker) finishRepair(sub *subscriber, state *envelope.Envelope) {
	if state.Offset > r.topics[state.Topic].deliveredOffset { // the client would discard the pushes that are still on their way
		r.abortRepair(sub)
		return
	}

	r.flushBatch()
	held := sub.held.frames
	before := len(held) - len(framesAfter(held, state.Offset))
	sub.sink.Push(append(held[:before:before], state.Payload...), nil)
	r.releaseHeldPushes(sub, state.Offset)
}

func (r *relayWorker) abortRepair(sub *subscriber) {
	rl := r.topics[sub.held.topic]
	if rl.unrepaired == nil {
		rl.unrepaired = map[string]bool{}
	}
	rl.unrepaired[sub.name] = true
	r.releaseHeldPushes(sub, 0)
}
