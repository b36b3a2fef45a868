package deliver

import (
	"math/rand/v2"
	"time"

	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/state"
)

// queue has the messages to one receiver, oldest first.
type queue struct {
	key   string
	list  []message
	bytes int
	next  time.Time // when the queue is sent again
	tries int       // tries since the last outcome
	ready bool      // the queue is in Post.ready
	asked bool      // an envelope is under way, and has no answer yet

	unknown string // why the receiver's version cannot execute the first message; "": it has not said so
}

// Limits of one batch. Only its last message may exceed batchBytes.
const (
	batchBytes    = 64 << 10 // of the payloads
	batchMessages = 128      // so that a batch stays below protocol.MaxValues
)

// FullFor reports whether a handler's effects would add to a queue that is full. once is set for the handler of a delivered message, which
// may add four times as much. Otherwise two entities that answer each other with Deliver could wait for each other for ever.
func (p *Post) FullFor(effects []part.Effect, once bool) bool {
	if p == nil {
		return false
	}

	most := maxToOne
	mostBytes := maxToOneBytes
	if once {
		most = 4 * most
		mostBytes = 4 * mostBytes
	}

	for i := range effects {
		if e := &effects[i]; e.Kind == part.EffectDeliver {
			if q := p.queues[envelope.KeyOf(e.Address)]; q != nil && (len(q.list) >= most || q.bytes >= mostBytes) {
				return true
			}
		}
	}
	return false
}

// Add adds a message to the queue of its receiver. topic is that of the part that sends it. e is an EffectDeliver.
func (p *Post) Add(c *state.Change, now time.Time, topic string, e *part.Effect, terms Terms) {
	q := p.queue(envelope.KeyOf(e.Address))
	m := message{Number: p.number(now), ID: rand.Uint64(), FromTopic: topic, Player: e.Address.Player, Topic: e.Address.Topic,
		Event: e.Event, Payload: append([]byte{}, e.Payload...), Terms: terms}
	p.push(q, m)
	m.record(c)
	if !q.asked {
		p.send(q)
	}
}

// queue returns the queue to a receiver, and makes it if there is none.
func (p *Post) queue(to string) *queue {
	if p.queues == nil {
		p.queues = map[string]*queue{}
	}
	if p.queues[to] == nil {
		p.queues[to] = &queue{key: to}
	}
	return p.queues[to]
}

func (p *Post) push(q *queue, m message) {
	q.list = append(q.list, m)
	q.bytes += len(m.Payload)
	p.waiting++
	p.bytes += len(m.Payload)
}

// send adds a queue to those that the next Flush sends.
func (p *Post) send(q *queue) {
	if !q.ready {
		q.ready = true
		p.ready = append(p.ready, q)
	}
}

func (p *Post) sendReady(now time.Time, key string, out Outbox) {
	for i, q := range p.ready {
		p.ready[i] = nil
		q.ready = false
		if len(q.list) > 0 {
			p.dispatch(q, now, key, out)
		}
	}
	p.ready = p.ready[:0]
}

// sendAgain sends the queues whose receivers have not answered, or were busy, for long enough.
func (p *Post) sendAgain(now time.Time, key string, out Outbox) {
	p.resend = now.Add(resendMost)
	for _, q := range p.queues {
		if !q.next.After(now) {
			p.dispatch(q, now, key, out)
		}
		p.expect(q)
	}
}

func (p *Post) expect(q *queue) {
	if p.resend.IsZero() || q.next.Before(p.resend) {
		p.resend = q.next
	}
}

// dispatch sends the oldest messages of a queue in one envelope.
func (p *Post) dispatch(q *queue, now time.Time, key string, out Outbox) {
	n := 0
	for size := 0; n < min(len(q.list), batchMessages) && size < batchBytes; n++ {
		size += len(q.list[n].Payload)
	}
	out.Route(envelope.Pack(q.key, &Batch{Sender: key, Messages: q.list[:n], AckedBelow: q.list[0].Number, IsClosing: p.IsClosing}))
	q.asked, q.next = true, now.Add(min(resendFirst<<min(q.tries, 8), resendMost))
	q.tries++
	p.expect(q)
}

// Rebase sends all queues again. It is called when the table has changed: envelopes that were under way to the old owners may be lost.
func (p *Post) Rebase() {
	if p == nil {
		return
	}
	for _, q := range p.queues {
		q.tries = 0
		p.send(q)
	}
}

// Sent is a message with its outcome.
type Sent struct {
	part.Delivery
	Topic string // of the part that sent it
	Terms
}

func (l *letter) sent() *Sent {
	m := &l.Message
	return &Sent{
		Delivery: part.Delivery{To: m.to(), Event: m.Event, Payload: m.Payload, Code: l.Code, Text: l.Text},
		Topic:    m.FromTopic,
		Terms:    m.Terms,
	}
}

// Verdict says what the sender has done with an outcome.
type Verdict uint8

// The verdicts.
const (
	Settled   Verdict = iota // the message has ended
	NotNow                   // the handler cannot run now, or has failed. It gets the outcome again soon
	Postponed                // this version of the game cannot handle the outcome. The next one gets it, see Post.TellAgain
	Dead                     // the message is a dead letter
)

// Answered handles the outcomes that a receiver sent. tell gives one outcome to the part that sent the message. key is the entity's.
func (p *Post) Answered(c *state.Change, now time.Time, key string, answer *Outcomes, out Outbox, tell func(*Sent) Verdict) {
	q := p.queues[answer.Receiver]
	if answer.RenumberAbove != 0 {
		p.renumber(c, now, q, answer.RenumberAbove)
		return
	}

	last := uint64(0)
	took := false
	for _, o := range answer.List {
		last = max(last, o.Number)
		if q == nil || len(q.list) == 0 || q.list[0].ID != o.ID {
			continue // the outcome came before
		}

		// The receiver must first see the message's new number. Otherwise it may forget the message, and execute a late copy with that number.
		if o.Number < q.list[0].Number {
			continue
		}

		m := q.list[0]
		verdict := NotNow
		l := letter{Message: m, Code: o.Code, Text: o.Text}
		p.noteUnknown(q, &o)

		if o.isFinal() {
			verdict = tell(l.sent())
		}

		took = true
		if verdict == NotNow {
			p.pause(q, now)
			return
		}
		if verdict != Settled {
			p.keep(c, l, verdict)
		}

		c.Delete(m.section())
		q.list[0] = message{}
		q.list = q.list[1:]
		q.bytes -= len(m.Payload)
		p.waiting--
		p.bytes -= len(m.Payload)
		q.tries = 0
	}

	switch {
	case q != nil && len(q.list) > 0:
		if took { // the next envelope also tells the receiver which outcomes have arrived
			q.asked = false
			p.send(q)
		}
	case last != 0:
		delete(p.queues, answer.Receiver)
		if len(p.queues) == 0 {
			// most entities send rarely, and should not hold memory for it
			p.queues = nil
			p.ready = nil
		}
		out.Route(envelope.Pack(answer.Receiver, &Batch{Sender: key, AckedBelow: last + 1}))
	}
}

// pause schedules a queue again after a short pause, because the receiver or the sending part was busy.
func (p *Post) pause(q *queue, now time.Time) {
	q.next = now.Add(min(pauseFirst<<min(q.tries, 8), pauseMost))
	q.tries++
	p.expect(q)
}

// renumber gives the messages of a queue new numbers above floor. The receiver asked for it, because it could not tell whether it had
// executed them long ago.
func (p *Post) renumber(c *state.Change, now time.Time, q *queue, floor uint64) {
	if q == nil || len(q.list) == 0 || q.list[0].Number > floor {
		return
	}

	p.last = max(p.last, floor)
	for i := range q.list {
		m := &q.list[i]
		c.Delete(m.section())
		m.Number = p.number(now)
		m.record(c)
	}
	p.send(q)
}
