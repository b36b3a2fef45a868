package deliver

import (
	"time"

	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/state"
	"gamed/protocol"
)

// history has the messages that were executed for one sender.
type history struct {
	key    string
	top    uint64 // a message numbered up to here that is not in the history may have been executed long ago
	low    uint64 // the sender has the outcomes of all messages numbered below
	chunks []*chunk
	look   time.Time // when to check this history again
	keep   time.Time // the history is not forgotten before this time
	asked  int       // how often the sender was asked for a confirmation of the outcomes
}

// chunk has a few executed messages. Each chunk is a section of its own in the entity's state. So noting one more message writes only a
// few bytes.
type chunk struct {
	index uint64
	list  []outcome // oldest first
}

// How much of a history is kept of messages whose outcomes the sender has: so many chunks of chunkSize messages.
const (
	chunkSize  = 16
	keptChunks = 2
	maxText    = 200 // bytes of the text of a refusal
)

// Incoming is a message that has to be executed.
type Incoming struct {
	part.Message        // From is the sender
	Topic        string // the topic of the part that has to handle it
	ID           uint64
	Terms

	// IsFromClosing says that the sender may wait for this outcome, to be deleted then. If the receiver is being deleted too, it must refuse
	// the message. Otherwise two rooms that pay each other when they close would wait for each other for ever.
	IsFromClosing bool
}

// Receive executes the messages of a batch that were not executed before, and sends the outcomes to the sender. If execute returns
// CodeUnknown or a code of class retry, except internal, it must have changed nothing: the sender sends the message again.
func (p *Post) Receive(c *state.Change, now time.Time, key string, b *Batch, out Outbox, execute func(m *Incoming) part.Answer) {
	h := p.histories[b.Sender]
	if len(b.Messages) == 0 { // without messages: the sender has all outcomes
		if h != nil {
			h.low = max(h.low, b.AckedBelow)
		}
		return
	}

	if h == nil {
		if len(p.histories) >= maxHistories {
			return // the sender sends it again
		}
		h = &history{key: b.Sender, top: max(p.forgot, clock(now.Add(-fresh)))}
	}

	reply := Outcomes{Receiver: key}
	for _, m := range b.Messages {
		ok := true
		k, o := h.find(m.ID)
		switch {
		case o != nil:
			if o.Number < m.Number { // the sender has given it a new number
				o.Number, h.top = m.Number, max(h.top, m.Number)
				k.record(c, h.key)
			}

		case m.Number <= h.top:
			if len(reply.List) == 0 {
				reply.RenumberAbove = h.top
			}
			ok = false

		default:
			a := recalled
			if !m.IsRecalled {
				a = execute(b.incoming(&m))
			}
			o = &outcome{Number: m.Number, ID: m.ID, Code: a.Code, Text: a.Text[:min(len(a.Text), maxText)]}
			ok = o.isFinal()
			if ok {
				p.addHistory(h)
				h.add(*o).record(c, h.key)
			}
		}

		if o != nil {
			reply.List = append(reply.List, *o)
		}
		if !ok {
			break
		}
	}

	h.low = max(h.low, b.AckedBelow)
	h.shorten(c)
	if len(h.chunks) > 0 {
		h.look = now.Add(askAfter)
		h.asked = 0
		p.expectLook(h)
	}
	out.Route(envelope.Pack(h.key, &reply))
}

var recalled = part.Failed(protocol.CodeNotFound, -1, "an operator has ended the wait for the receiver")

func (b *Batch) incoming(m *message) *Incoming {
	in := &Incoming{Topic: m.Topic, ID: m.ID, Terms: m.Terms, IsFromClosing: b.IsClosing}
	in.Message = part.Message{Event: m.Event, Payload: m.Payload, From: part.Address{Topic: m.FromTopic}, Once: true}
	if name, ok := envelope.PlayerOf(b.Sender); ok {
		in.From.Player = name
	}
	return in
}

func (h *history) find(id uint64) (*chunk, *outcome) {
	for i := len(h.chunks) - 1; i >= 0; i-- {
		for j := range h.chunks[i].list {
			if o := &h.chunks[i].list[j]; o.ID == id {
				return h.chunks[i], o
			}
		}
	}
	return nil, nil
}

// last returns the largest number in the chunk.
func (k *chunk) last() (n uint64) {
	for i := range k.list {
		n = max(n, k.list[i].Number)
	}
	return n
}

// addHistory adds a history, unless the post has it.
func (p *Post) addHistory(h *history) {
	if p.histories == nil {
		p.histories = map[string]*history{}
	}
	p.histories[h.key] = h
}

func (h *history) add(o outcome) *chunk {
	if n := len(h.chunks); n == 0 {
		h.chunks = []*chunk{{}}
	} else if last := h.chunks[n-1]; len(last.list) >= chunkSize {
		h.chunks = append(h.chunks, &chunk{index: last.index + 1})
	}
	k := h.chunks[len(h.chunks)-1]
	k.list = append(k.list, o)
	h.top = max(h.top, o.Number)
	return k
}

// shorten drops the oldest chunks, if the sender has their outcomes.
func (h *history) shorten(c *state.Change) {
	for len(h.chunks) > keptChunks && h.chunks[0].last() < h.low {
		c.Delete(h.chunks[0].section(h.key))
		h.chunks[0] = nil
		h.chunks = h.chunks[1:]
	}
}

func (p *Post) expectLook(h *history) {
	if p.look.IsZero() || h.look.Before(p.look) || len(p.histories) == 1 {
		p.look = h.look
	}
}

// lookBack checks the histories. If a sender has not said whether it has the outcomes, lookBack sends them again. It forgets senders that
// have been silent for long.
func (p *Post) lookBack(c *state.Change, now time.Time, key string, out Outbox) {
	p.look = now.Add(remember)
	for _, h := range p.histories {
		if !h.look.After(now) {
			p.lookAt(c, h, now, key, out)
		}
		if h.look.Before(p.look) {
			p.look = h.look
		}
	}

	if len(p.histories) == 0 {
		p.histories = nil
	}
	if soonest := now.Add(lookPause); p.look.Before(soonest) {
		p.look = soonest
	}
}

func (p *Post) lookAt(c *state.Change, h *history, now time.Time, key string, out Outbox) {
	switch {
	case h.top >= h.low:
		reply := Outcomes{Receiver: key}
		for _, k := range h.chunks {
			for i := range k.list {
				if o := &k.list[i]; o.Number >= h.low {
					reply.List = append(reply.List, *o)
				}
			}
		}
		out.Route(envelope.Pack(h.key, &reply))
		h.look = now.Add(min(askAfter<<min(h.asked, 8), askMost))
		h.asked++

	case h.keep.After(now):
		h.look = now.Add(remember / 4)
	case h.top >= clock(now.Add(-remember)):
		h.look = time.UnixMicro(int64(h.top)).Add(remember + time.Millisecond) //nolint:gosec // microseconds since 1970
	default:
		for _, k := range h.chunks {
			c.Delete(k.section(h.key))
		}
		delete(p.histories, h.key)
		if h.top > p.forgot {
			p.forgot = h.top
			p.recordForgot(c)
		}
	}
}

// First returns the first message, or nil.
func (b *Batch) First() *Incoming {
	if len(b.Messages) == 0 {
		return nil
	}
	return b.incoming(&b.Messages[0])
}
