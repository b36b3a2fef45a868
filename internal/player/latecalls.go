package player

import (
	"slices"

	"gamed/internal/entity"
	"gamed/internal/entity/stoppage"
	"gamed/internal/entity/tally"
	"gamed/internal/envelope"
	"gamed/internal/shard"
)

// This file handles answers that arrive after the closing time of a round. The client's call is rolled back and parked, because an
// outage may still extend the deadline. The player's entity polls the room for the round's fate. The call runs again when the round has
// reopened, or when its result is stored. Only in the second case is the call too late.

// isRoundReopened reports whether q polls the room on behalf of a call that missed a deadline, and that call would now be counted.
func (p *Entity) isRoundReopened(q *entity.Request) bool {
	if q.Event != tally.PollEvent {
		return false
	}
	return p.local.Tallies.Gate().Accepts(q.Topic, p.incarnationOf(q.Topic).Qualify(string(q.Payload)), p.tallyOrigin(q.Received))
}

// runCallsParkedWith runs, in their order, those of calls that wait for the same prerequisite in the same topic as answered.
func (p *Entity) runCallsParkedWith(w *shard.Worker, answered *forwardedCall, calls []openCall) {
	for _, o := range slices.Clone(calls) {
		if o.isParkedIn(answered.Topic) && o.forwarded.prerequisite() == answered.prerequisite() && p.session != nil {
			p.CancelRequests(func(q *entity.Request) bool { return q == &o.forwarded.Request })
			p.runParkedCall(w, o)
		}
	}
}

// passCallBarrier forwards a stoppage.CallBarrier, which confirms that the client's calls up to some time have reached their handlers. If a
// call still waits in this entity, the barrier's time is lowered to when that call was received. Calls above shard.HandRate do not lower
// it, because a client could queue seconds' worth of them.
func (p *Entity) passCallBarrier(barrier *stoppage.CallBarrier) {
	p.DependOn(barrier.Topic)
	var lastAtRoom *entity.Request
	for i := 0; p.session != nil && i < len(p.session.openCalls); i++ {
		switch call := p.session.openCalls[i].forwarded; {
		case call == nil || call.Topic != barrier.Topic:
		case call.blockedCall == nil && p.IsUnderWay(&call.Request):
			lastAtRoom = &call.Request
		case !call.Flags.Has(envelope.FlagHeavy):
			barrier.Before = min(barrier.Before, call.Received)
		}
	}

	if lastAtRoom != nil {
		p.SendBehind(lastAtRoom, envelope.Pack(envelope.RoomKey(barrier.Topic), barrier))
	} else {
		p.Outbox.ToNode(barrier.Gateway, envelope.Pack("", (*stoppage.CallBarrierPassed)(barrier)))
	}
}
