package deliver

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"gamed/internal/part"
	"gamed/internal/state"
	"gamed/protocol"
)

// Letter describes a message that does not get on by itself. It lacks the payload, which may contain secrets.
type Letter struct {
	ID     uint64
	Sent   time.Time
	To     part.Address
	Event  string
	Size   int // bytes of the payload
	Cause  string
	IsDead bool // it was refused. Otherwise the message or its outcome waits for another version of the game
}

// maxListed limits the result of Letters.
const maxListed = 100

// Letters returns some of the entity's letters, if they have changed since the last call.
func (p *Post) Letters() (list []Letter, hasChanged bool) {
	if !p.hasNews {
		return nil, false
	}

	p.hasNews = false
	add := func(m *message, cause string, isDead bool) bool {
		sent := time.UnixMicro(int64(m.Number)) //nolint:gosec // microseconds since 1970
		list = append(list, Letter{ID: m.ID, Sent: sent, To: m.to(), Event: m.Event, Size: len(m.Payload), Cause: cause, IsDead: isDead})
		return len(list) < maxListed
	}

	for _, l := range p.letters {
		cause := string(l.Code) + ": " + l.Text
		if !l.isDead() {
			cause = "this version of the sender cannot handle the outcome " + string(l.Code)
		}
		if !add(&l.Message, cause, l.isDead()) {
			return list, true
		}
	}

	for _, q := range p.queues {
		if q.unknown != "" && !add(&q.list[0], q.unknown, false) {
			break
		}
	}
	return list, true
}

func (l *letter) isDead() bool { return l.Message.IsUnheard }

// noteUnknown notes whether the first message of a queue waits for another version of its receiver.
func (p *Post) noteUnknown(q *queue, o *outcome) {
	why := ""
	if o.Code == CodeUnknown {
		why = o.Text
	}
	p.hasNews = p.hasNews || why != q.unknown
	q.unknown = why
}

// keep makes a letter part of the state. verdict is Postponed or Dead.
func (p *Post) keep(c *state.Change, l letter, verdict Verdict) {
	l.Message.IsUnheard = verdict == Dead
	p.addLetter(&l)
	l.record(c)
}

func (p *Post) addLetter(l *letter) {
	if p.letters == nil {
		p.letters = map[uint64]*letter{}
	}
	p.letters[l.Message.ID] = l
	p.hasNews = true
	p.waiting++
	p.bytes += len(l.Message.Payload)
}

func (p *Post) removeLetter(c *state.Change, l *letter) {
	delete(p.letters, l.Message.ID)
	c.Delete(l.section())
	p.waiting--
	p.bytes -= len(l.Message.Payload)
	p.hasNews = true
}

// TellAgain gives the postponed outcomes to tell, oldest first. It reports whether one of them got the verdict NotNow.
func (p *Post) TellAgain(c *state.Change, tell func(*Sent) Verdict) (mustRepeat bool) {
	byNumber := func(a, b *letter) int { return cmp.Compare(a.Message.Number, b.Message.Number) }
	for _, l := range slices.SortedFunc(maps.Values(p.letters), byNumber) {
		if l.isDead() {
			continue
		}
		switch tell(l.sent()) {
		case NotNow:
			return true
		case Settled:
			p.removeLetter(c, l)
		case Dead:
			p.removeLetter(c, l)
			p.keep(c, *l, Dead)
		case Postponed:
		}
	}
	return false
}

// Awaits reports whether a handler of the topic's part still has to get an outcome.
func (p *Post) Awaits(topic string) bool {
	if p == nil {
		return false
	}

	isAwaited := func(m message) bool { return m.FromTopic == topic && !m.IsUnheard }
	for _, q := range p.queues {
		if slices.ContainsFunc(q.list, isAwaited) {
			return true
		}
	}

	for _, l := range p.letters {
		if isAwaited(l.Message) {
			return true
		}
	}
	return false
}

// TakeDead removes a dead letter and returns it, or nil if there is none with this id.
func (p *Post) TakeDead(c *state.Change, id uint64) *Sent {
	l := p.letters[id]
	if l == nil || !l.isDead() {
		return nil
	}
	p.removeLetter(c, l)
	return l.sent()
}

// StopWaiting gives up a message or an outcome that waits for another version. It reports whether there is one with this id.
//
// The sender cannot simply forget a message: a new version of the receiver may be executing it at this moment. So the receiver is asked
// to refuse it, and the sender hears the true outcome.
func (p *Post) StopWaiting(c *state.Change, id uint64) bool {
	if l := p.letters[id]; l != nil && !l.isDead() {
		p.removeLetter(c, l)
		if l.Code != protocol.CodeOK {
			p.keep(c, *l, Dead)
		}
		return true
	}

	for _, q := range p.queues {
		if q.unknown != "" && q.list[0].ID == id {
			q.list[0].IsRecalled = true
			q.list[0].record(c)
			p.send(q)
			return true
		}
	}
	return false
}
