package player

import (
	"slices"

	"gamed/internal/entity"
	"gamed/internal/entity/stoppage"
	"gamed/internal/entity/tally"
	"gamed/internal/envelope"
	"gamed/internal/shard"
)

// A client's call that adds to a tally's round after the round's cut-off is rolled back and parked, because an outage may still extend the
// round. The player's entity polls the room. The call runs again when the round has reopened, or when its sum is stored. Only in the second
// case is the call too late.

// isRoundReopened reports whether q is the poll of a parked call, and the tally's round would now accept that call.
func (p *Entity) isRoundReopened(q *entity.Request) bool {
	round, isPoll := tally.ParsePollEvent(q.Event)
	return isPoll && p.local.Tallies.Gate().Accepts(q.Topic, p.incarnationOf(q.Topic).Qualify(round), p.tallyOrigin(q.Received))
}

// runCallsParkedWith runs all parked calls that wait for the same round of a tally as poll does, in their order.
func (p *Entity) runCallsParkedWith(w *shard.Worker, poll *forwardedCall) {
	for _, o := range slices.Clone(p.session.openCalls) {
		if o.isParkedIn(poll.Topic) && o.forwarded.Event == poll.Event && p.session != nil {
			p.CancelRequests(func(q *entity.Request) bool { return q == &o.forwarded.Request })
			p.runParkedCall(w, o)
		}
	}
}

// passBarrier forwards a barrier, which confirms that the client's calls up to some time have reached their handlers. If a call still waits
// in this entity, the barrier's time is lowered to that call's. Calls above shard.HandRate are ignored: a client could queue seconds of
// them.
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
