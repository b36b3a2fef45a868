package deliver

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"gamed/internal/base/sched"
	"gamed/internal/part"
	"gamed/internal/store/state"
	"gamed/protocol"
)

// StuckMessage describes a message that makes no progress by itself. It omits the payload, which may contain secrets.
type StuckMessage struct {
	ID     uint64
	Sent   time.Time
	To     part.Address
	Event  string
	Size   int // bytes of the payload
	Cause  string
	IsDead bool // it was rejected. Otherwise the message or its outcome waits for another version of the game
}

// maxListed limits the result of StuckMessages.
const maxListed = 100

// StuckMessages returns up to maxListed of the entity's stuck messages, if they have changed since the last call.
func (p *Endpoint) StuckMessages() (list []StuckMessage, hasChanged bool) {
	if !p.hasStuckChanged {
		return nil, false
	}

	p.hasStuckChanged = false
	add := func(m *message, cause string, isDead bool) bool {
		sent := time.UnixMicro(int64(m.Number)) //nolint:gosec // microseconds since 1970
		list = append(list, StuckMessage{
			ID:     m.ID,
			Sent:   sent,
			To:     m.receiverAddress(),
			Event:  m.Event,
			Size:   len(m.Payload),
			Cause:  cause,
			IsDead: isDead,
		})
		return len(list) < maxListed
	}

	for _, l := range sched.Range(p.parked) {
		cause := string(l.Code) + ": " + l.Text
		if !l.isDeadLetter() {
			cause = "this version of the sender cannot handle the outcome " + string(l.Code)
		}
		if !add(&l.Message, cause, l.isDeadLetter()) {
			return list, true
		}
	}

	for _, q := range sched.Range(p.queues) {
		if q.blockedReason != "" && !add(&q.list[0], q.blockedReason, false) {
			break
		}
	}
	return list, true
}

func (l *parkedMessage) isDeadLetter() bool { return l.Message.LacksOutcomeHandler }

// updateBlockedReason records whether the first message of a queue waits for another version of its receiver.
func (p *Endpoint) updateBlockedReason(q *sendQueue, o *outcome) {
	reason := ""
	if o.Code == CodeUnknown {
		reason = o.Text
	}
	p.hasStuckChanged = p.hasStuckChanged || reason != q.blockedReason
	q.blockedReason = reason
}

// parkUnhandledOutcome keeps a message and its outcome in the state. disposition is Postponed or DeadLetter.
func (p *Endpoint) parkUnhandledOutcome(c *state.Change, l parkedMessage, disposition Disposition) {
	l.Message.LacksOutcomeHandler = disposition == DeadLetter
	p.addParkedInMemory(&l)
	l.writeSection(c)
}

func (p *Endpoint) addParkedInMemory(l *parkedMessage) {
	if p.parked == nil {
		p.parked = map[uint64]*parkedMessage{}
	}
	p.parked[l.Message.ID] = l
	p.hasStuckChanged = true
	p.waiting++
	p.bytes += len(l.Message.Payload)
}

func (p *Endpoint) removeParked(c *state.Change, l *parkedMessage) {
	delete(p.parked, l.Message.ID)
	c.Delete(l.sectionName())
	p.waiting--
	p.bytes -= len(l.Message.Payload)
	p.hasStuckChanged = true
}

// RetryPostponed calls report for each postponed outcome, oldest first. It stops and returns true if report returns RetrySoon.
func (p *Endpoint) RetryPostponed(c *state.Change, report func(*Sent) Disposition) (mustRepeat bool) {
	byNumber := func(a, b *parkedMessage) int { return cmp.Compare(a.Message.Number, b.Message.Number) }
	for _, l := range slices.SortedFunc(maps.Values(p.parked), byNumber) {
		if l.isDeadLetter() {
			continue
		}
		switch report(l.toSent()) {
		case RetrySoon:
			return true
		case Handled:
			p.removeParked(c, l)
		case DeadLetter:
			p.removeParked(c, l)
			p.parkUnhandledOutcome(c, *l, DeadLetter)
		case Postponed, Redirected:
		}
	}
	return false
}

// AwaitsOutcome reports whether a handler of the topic's part still has to get an outcome.
func (p *Endpoint) AwaitsOutcome(topic string) bool {
	if p == nil {
		return false
	}

	isAwaited := func(m message) bool { return m.FromTopic == topic && !m.LacksOutcomeHandler }
	for _, q := range sched.Range(p.queues) {
		if slices.ContainsFunc(q.list, isAwaited) {
			return true
		}
	}

	for _, l := range sched.Range(p.parked) {
		if isAwaited(l.Message) {
			return true
		}
	}
	return false
}

// TakeDeadLetter removes a dead letter and returns it, or nil if there is none with this id.
func (p *Endpoint) TakeDeadLetter(c *state.Change, id uint64) *Sent {
	l := p.parked[id]
	if l == nil || !l.isDeadLetter() {
		return nil
	}
	p.removeParked(c, l)
	return l.toSent()
}

// StopWaiting cancels a message or an outcome that waits for another version. It reports whether there is one with this id.
//
// The sender cannot simply forget a message: a new version of the receiver may be executing it at this moment. So the receiver is asked to
// reject it, and the sender gets the true outcome.
func (p *Endpoint) StopWaiting(c *state.Change, id uint64) bool {
	if l := p.parked[id]; l != nil && !l.isDeadLetter() {
		p.removeParked(c, l)
		if l.Code != protocol.CodeOK {
			p.parkUnhandledOutcome(c, *l, DeadLetter)
		}
		return true
	}

	for _, q := range sched.Range(p.queues) {
		if q.blockedReason != "" && q.list[0].ID == id {
			q.list[0].IsRecalled = true
			q.list[0].writeSection(c)
			p.markQueueReady(q)
			return true
		}
	}
	return false
}
