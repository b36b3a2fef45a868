package player

import (
	"slices"

	"gamed/internal/entity"
	"gamed/internal/entity/stoppage"
	"gamed/internal/entity/tally"
	"gamed/internal/envelope"
	"gamed/internal/shard"
)

// A client's call that adds to a round after its cut-off is rolled back and parked, because an outage may still cancel the cut-off. The
// player polls the room. The call runs again when the round has reopened, or when its sum is stored, and only then can it be too late.

// isRoundReopened reports whether a request polls for a round that now accepts its call.
func (p *Entity) isRoundReopened(q *entity.Request) bool {
	round, isPoll := tally.ParsePollEvent(q.Event)
	return isPoll && p.local.Tallies.Gate().Accepts(q.Topic, p.incarnationOf(q.Topic).Qualify(round), p.tallyOrigin(q.Received))
}

// runCallsParkedWith runs all calls that wait for the same round as poll, in their order.
func (p *Entity) runCallsParkedWith(w *shard.Worker, poll *forwardedCall) {
	for _, o := range slices.Clone(p.session.openCalls) {
		if o.isParkedIn(poll.Topic) && o.forwarded.Event == poll.Event && p.session != nil {
			p.CancelRequests(func(q *entity.Request) bool { return q == &o.forwarded.Request })
			p.runParkedCall(w, o)
		}
	}
}

// passBarrier forwards a barrier, behind the calls that it covers. It stops covering at the first call that still waits in this entity.
// Calls beyond a person's rate are not waited for: a client could queue seconds of them.
func (p *Entity) passBarrier(barrier *stoppage.Barrier) {
	p.DependOn(barrier.Topic)
	hasCallsAtRoom := false
	for i := 0; p.session != nil && i < len(p.session.openCalls); i++ {
		switch call := p.session.openCalls[i].forwarded; {
		case call == nil || call.Topic != barrier.Topic:
		case call.blockedCall == nil && p.IsUnderWay(&call.Request):
			hasCallsAtRoom = true
		case !call.Flags.Has(envelope.FlagHeavy):
			barrier.Before = min(barrier.Before, call.Received)
		}
	}

	if hasCallsAtRoom {
		p.SendBehindRequests(envelope.Pack(envelope.RoomKey(barrier.Topic), barrier))
	} else {
		p.Outbox.ToNode(barrier.Gateway, envelope.Pack("", (*stoppage.BarrierPassed)(barrier)))
	}
}
