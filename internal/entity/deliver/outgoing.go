package deliver

import (
	"time"

	"gamed/internal/base/knob"
	"gamed/internal/base/pending"
	"gamed/internal/base/sched"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard/resend"
	"gamed/internal/store/state"
)

// sendQueue has the messages to one receiver, oldest first.
type sendQueue struct {
	key         string
	list        []message
	bytes       int
	resend      resend.Timer // when the queue is sent again; an outcome resets the backoff
	isReady     bool         // the queue is in Endpoint.ready
	isInFlight  bool         // an envelope is in flight, and has no reply yet
	wasRejected bool         // the first message has had an outcome that asks for a retry

	blockedReason string // why the receiver's version cannot execute the first message; "": it has not said so
}

func (q *sendQueue) path(out Outbox) resend.Path {
	return out.Sender().ToEntity(envelope.Deliver, q.key)
}

// batchBytes limits the payloads of one batch. Only its last message may exceed it.
var batchBytes = knob.New("deliver: bytes in a batch", 64<<10, 16)

// batchMessages limits the time for which a batch occupies its receiver.
var batchMessages = knob.New("deliver: batch of messages", 128, 1)

// IsFullFor reports whether a handler's effects would add to a queue that is full. isDelivered is set for the handler of a delivered
// message, which may add four times as much. Otherwise two entities that reply to each other with Deliver could deadlock.
func (p *Endpoint) IsFullFor(effects []part.Effect, isDelivered bool) bool {
	if p == nil {
		return false
	}

	factor := 1
	if isDelivered {
		factor = 4
	}

	for i := range effects {
		if effect := &effects[i]; effect.Kind == part.EffectDeliver {
			q := p.queues[envelope.KeyOf(effect.Address)]
			if q != nil && (maxPerReceiver.IsReached(len(q.list)/factor) || q.bytes/factor >= maxBytesPerReceiver) {
				return true
			}
		}
	}
	return false
}

// Add adds a message to the queue of its receiver. topic is that of the part that sends it. effect is an EffectDeliver.
func (p *Endpoint) Add(c *state.Change, now time.Time, topic string, effect *part.Effect, terms Terms) {
	p.enqueue(c, now, message{
		ID:        sched.Rand().Uint64(),
		FromTopic: topic,
		Player:    effect.Address.Player,
		Topic:     effect.Address.Topic,
		Event:     effect.Event,
		Payload:   append([]byte{}, effect.Payload...),
		Terms:     terms,
	})
}

// enqueue numbers a message, and stores it behind the others to its receiver.
func (p *Endpoint) enqueue(c *state.Change, now time.Time, m message) {
	m.Number = p.allocateMessageNumber(now)
	q := p.ensureQueue(m.receiverKey())
	p.appendToQueue(q, m)
	m.writeSection(c)
	if !q.isInFlight {
		p.markQueueReady(q)
	}
}

// ensureQueue returns the queue to a receiver, and creates it if there is none.
func (p *Endpoint) ensureQueue(receiverKey string) *sendQueue {
	if p.queues == nil {
		p.queues = map[string]*sendQueue{}
	}
	if p.queues[receiverKey] == nil {
		p.queues[receiverKey] = &sendQueue{key: receiverKey}
	}
	return p.queues[receiverKey]
}

func (p *Endpoint) appendToQueue(q *sendQueue, m message) {
	q.list = append(q.list, m)
	q.bytes += len(m.Payload)
	p.waiting++
	p.bytes += len(m.Payload)
}

// markQueueReady adds a queue to those that the next Flush sends.
func (p *Endpoint) markQueueReady(q *sendQueue) {
	if !q.isReady {
		q.isReady = true
		p.ready = append(p.ready, q)
	}
}

func (p *Endpoint) sendReadyQueues(now time.Time, ownKey string, out Outbox) {
	for i, q := range p.ready {
		p.ready[i] = nil
		q.isReady = false
		if len(q.list) > 0 {
			p.sendBatch(q, now, ownKey, out)
		}
	}
	p.ready = p.ready[:0]
}

// resendOverdueQueues resends the queues whose last batch was lost or rejected.
func (p *Endpoint) resendOverdueQueues(now time.Time, ownKey string, out Outbox) {
	p.nextResend = time.Time{}
	for _, q := range sched.Range(p.queues) {
		if !q.resend.IsSet() || q.resend.IsDue(now, q.path(out)) {
			p.sendBatch(q, now, ownKey, out)
		}
		p.scheduleResend(q)
	}
}

func (p *Endpoint) scheduleResend(q *sendQueue) {
	if p.nextResend.IsZero() || q.resend.Deadline().Before(p.nextResend) {
		p.nextResend = q.resend.Deadline()
	}
}

// sendBatch sends the oldest messages of a queue in one envelope.
func (p *Endpoint) sendBatch(q *sendQueue, now time.Time, ownKey string, out Outbox) {
	n := 0
	for size := 0; n < batchMessages.Clamp(len(q.list)) && !batchBytes.IsReached(size); n++ {
		size += len(q.list[n].Payload)
	}
	out.Route(envelope.Pack(q.key, &Batch{Sender: ownKey, Messages: q.list[:n], AckedBelow: q.list[0].Number, IsClosing: p.IsClosing}))
	q.isInFlight = true
	q.resend.Sent(now, resend.Normal, q.path(out))
	p.scheduleResend(q)
}

// CheckRoutes makes the next Flush resend the batches whose receivers have a new owner or link.
func (p *Endpoint) CheckRoutes(now time.Time) {
	if p != nil {
		p.nextResend = now
	}
}

// ReportPending reports the first message to each receiver.
func (p *Endpoint) ReportPending(now time.Time, ownKey string, report func(pending.Work)) {
	if p == nil {
		return
	}

	for _, q := range sched.Range(p.queues) {
		if len(q.list) == 0 {
			continue
		}
		work := pending.Work{Kind: pending.Delivery, Key: ownKey, To: q.key, Head: q.list[0].ID}
		if q.blockedReason != "" {
			work.Reason = pending.ForVersion
		} else if q.wasRejected && q.resend.IsMoving(now) {
			work.Reason = pending.ForReceiver
		}
		report(work)
	}
}

// Sent is a message with its outcome.
type Sent struct {
	part.Delivery
	Topic string // of the part that sent it
	Terms
}

func (l *parkedMessage) toSent() *Sent {
	m := &l.Message
	return &Sent{
		To: m.receiverAddress(), Event: m.Event, Payload: m.Payload, Code: l.Code, Text: l.Text,
		Topic: m.FromTopic,
		Terms: m.Terms,
	}
}

// Disposition says what the sending part has done with an outcome.
type Disposition uint8

// The dispositions.
const (
	Handled    Disposition = iota // the message has ended
	RetrySoon                     // the handler cannot run now, or has failed. It gets the outcome again soon
	Postponed                     // this version of the game cannot handle the outcome. A later one retries it: Endpoint.RetryPostponed
	DeadLetter                    // the message is a dead letter
	Redirected                    // the message goes to the player that CodeRedirect names
)

// HandleOutcomes handles the outcomes that a receiver sent. report gives one outcome to the part that sent the message. ownKey is the
// sending entity's key.
func (p *Endpoint) HandleOutcomes(c *state.Change, now time.Time, ownKey string, outcomes *Outcomes, out Outbox,
	report func(*Sent) Disposition) {
	q := p.queues[outcomes.Receiver]
	if outcomes.RenumberAbove != 0 {
		p.renumberMessages(c, now, q, outcomes.RenumberAbove)
		return
	}

	last := uint64(0)
	hasProgress := false
	for _, o := range outcomes.List {
		last = max(last, o.Number)
		if q == nil || len(q.list) == 0 || q.list[0].ID != o.ID {
			continue // a duplicate outcome
		}

		// This outcome is from before the message was renumbered, so ignore it. The receiver must first see the new number. Otherwise it may
		// forget the message, and execute it again when a delayed duplicate with the new number arrives.
		if o.Number < q.list[0].Number {
			continue
		}

		m := q.list[0]
		disposition := RetrySoon
		parked := parkedMessage{Message: m, Code: o.Code, Text: o.Text}
		p.updateBlockedReason(q, &o)

		if o.isFinal() {
			disposition = report(parked.toSent())
		}

		hasProgress = true
		q.wasRejected = disposition == RetrySoon
		if q.wasRejected {
			p.backOffQueue(q, now)
			return
		}
		if disposition == Redirected {
			m.RedirectedTo = o.Text
			p.enqueue(c, now, m)
		} else if disposition != Handled {
			p.parkUnhandledOutcome(c, parked, disposition)
		}

		c.Delete(m.sectionName())
		q.list[0] = message{}
		q.list = q.list[1:]
		q.bytes -= len(m.Payload)
		p.waiting--
		p.bytes -= len(m.Payload)
		q.resend.ResetBackoff()
	}

	switch {
	case q != nil && len(q.list) > 0:
		if hasProgress { // the next envelope also tells the receiver which outcomes have arrived
			q.isInFlight = false
			p.markQueueReady(q)
		}
	case last != 0:
		delete(p.queues, outcomes.Receiver)
		if len(p.queues) == 0 {
			// most entities send rarely, and should not hold memory for it
			p.queues = nil
			p.ready = nil
		}
		out.Route(envelope.Pack(outcomes.Receiver, &Batch{Sender: ownKey, AckedBelow: last + 1}))
	}
}

// backOffQueue schedules a retry with backoff, because the receiver or the sending part was busy.
func (p *Endpoint) backOffQueue(q *sendQueue, now time.Time) {
	if q.blockedReason == "" { // otherwise it waits for an upgrade, with the longer backoff of a lost batch
		q.resend.Rejected(now)
	}
	p.scheduleResend(q)
}

// renumberMessages gives the messages of a queue new numbers above floor. The receiver asked for it, because it could not tell whether it
// had executed them long ago.
func (p *Endpoint) renumberMessages(c *state.Change, now time.Time, q *sendQueue, floor uint64) {
	if q == nil || len(q.list) == 0 || q.list[0].Number > floor {
		return
	}

	p.lastNumber = max(p.lastNumber, floor)
	for i := range q.list {
		m := &q.list[i]
		c.Delete(m.sectionName())
		m.Number = p.allocateMessageNumber(now)
		m.writeSection(c)
	}
	p.markQueueReady(q)
}
