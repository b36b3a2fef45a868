package deliver

import (
	"slices"
	"time"

	"gamed/internal/base/sched"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard/resend"
	"gamed/internal/store/state"
	"gamed/protocol"
)

// senderHistory records the messages that were executed for one sender, for deduplication.
type senderHistory struct {
	key        string
	maxNumber  uint64 // a message numbered up to here that is not in the history may have been executed long ago
	ackedBelow uint64 // the sender has the outcomes of all messages numbered below
	chunks     []*outcomeChunk
	check      resend.Timer // when to check this history again
	keepUntil  time.Time    // the history does not expire before this time
}

// outcomeChunk has a few executed messages. Each chunk is a section of its own in the entity's state. So recording one more message writes
// only a few bytes.
type outcomeChunk struct {
	index uint64
	list  []outcome // oldest first
}

// A history retains keptChunks chunks of chunkSize messages each, even if the sender has acknowledged their outcomes.
const (
	chunkSize  = 16
	keptChunks = 2
	maxText    = 200 // bytes of the text of a rejection
)

// Incoming is a message that has to be executed.
type Incoming struct {
	part.Message        // From is the sender
	Topic        string // the topic of the part that has to handle it
	ID           uint64
	Terms

	// IsFromClosing says that the sender may wait for this outcome before it is deleted. If the receiver is being deleted too, it must
	// reject the message. Otherwise two rooms that pay each other when they close would deadlock.
	IsFromClosing bool
}

// Receive executes the messages of a batch that were not executed before, and sends the outcomes to the sender. If execute returns
// CodeUnknown or a retryable code other than CodeInternal, it must have changed nothing: the sender retries the message.
func (p *Endpoint) Receive(c *state.Change, now time.Time, ownKey string, b *Batch, out Outbox, execute func(m *Incoming) part.Reply) {
	h := p.histories[b.Sender]
	if len(b.Messages) == 0 { // without messages: the sender has all outcomes
		if h != nil {
			h.ackedBelow = max(h.ackedBelow, b.AckedBelow)
		}
		return
	}

	if h == nil {
		if len(p.histories) >= maxHistories {
			first := &b.Messages[0]
			busy := outcome{Number: first.Number, ID: first.ID, Code: protocol.CodeBusy, Text: "the receiver has too many senders"}
			out.Route(envelope.Pack(b.Sender, &Outcomes{Receiver: ownKey, List: []outcome{busy}}))
			return
		}
		h = &senderHistory{key: b.Sender, maxNumber: max(p.maxExpiredNumber, timeToNumber(now.Add(-freshWindow)))}
	}

	reply := Outcomes{Receiver: ownKey}
	for _, m := range b.Messages {
		ok := true
		k, o := h.findOutcome(m.ID)
		switch {
		case o != nil:
			if o.Number < m.Number { // the sender has given it a new number
				o.Number = m.Number
				h.maxNumber = max(h.maxNumber, m.Number)
				k.writeSection(c, h.key)
			}
		case m.Number <= h.maxNumber:
			if len(reply.List) == 0 {
				reply.RenumberAbove = h.maxNumber
			}
			ok = false
		default:
			a := recalled
			if !m.IsRecalled {
				a = execute(b.toIncoming(&m))
			}
			o = &outcome{Number: m.Number, ID: m.ID, Code: a.Code, Text: a.Text[:min(len(a.Text), maxText)]}
			ok = o.isFinal()
			if ok {
				p.addHistory(h)
				h.appendOutcome(*o).writeSection(c, h.key)
			}
		}

		if o != nil {
			reply.List = append(reply.List, *o)
		}
		if !ok {
			break
		}
	}

	h.ackedBelow = max(h.ackedBelow, b.AckedBelow)
	h.dropAckedChunks(c)
	if len(h.chunks) > 0 {
		h.check.Set(now.Add(ackDelay))
		h.check.ResetBackoff()
		p.scheduleHistoryCheck(h)
	}
	out.Route(envelope.Pack(h.key, &reply))
}

var recalled = part.Failed(protocol.CodeNotFound, -1, "an operator dropped the message while it waited for the receiver")

func (b *Batch) toIncoming(m *message) *Incoming {
	in := &Incoming{Topic: m.Topic, ID: m.ID, Terms: m.Terms, IsFromClosing: b.IsClosing}
	in.Message = part.Message{Event: m.Event, Payload: m.Payload, From: part.Address{Topic: m.FromTopic}, IsDeliver: true}
	in.IsFromGuests = m.IsOfGuests
	if name, ok := envelope.PlayerOf(b.Sender); ok {
		in.From.Player = name
	}
	return in
}

func (h *senderHistory) findOutcome(messageID uint64) (*outcomeChunk, *outcome) {
	for _, chunk := range slices.Backward(h.chunks) {
		for j := range chunk.list {
			if o := &chunk.list[j]; o.ID == messageID {
				return chunk, o
			}
		}
	}
	return nil, nil
}

// maxMessageNumber returns the largest number in the chunk.
func (k *outcomeChunk) maxMessageNumber() (n uint64) {
	for i := range k.list {
		n = max(n, k.list[i].Number)
	}
	return n
}

// addHistory adds a history, unless the endpoint has it.
func (p *Endpoint) addHistory(h *senderHistory) {
	if p.histories == nil {
		p.histories = map[string]*senderHistory{}
	}
	p.histories[h.key] = h
}

func (h *senderHistory) appendOutcome(o outcome) *outcomeChunk {
	if n := len(h.chunks); n == 0 {
		h.chunks = []*outcomeChunk{{}}
	} else if last := h.chunks[n-1]; len(last.list) >= chunkSize {
		h.chunks = append(h.chunks, &outcomeChunk{index: last.index + 1})
	}
	k := h.chunks[len(h.chunks)-1]
	k.list = append(k.list, o)
	h.maxNumber = max(h.maxNumber, o.Number)
	return k
}

// dropAckedChunks drops the oldest chunks, if the sender has their outcomes.
func (h *senderHistory) dropAckedChunks(c *state.Change) {
	for len(h.chunks) > keptChunks && h.chunks[0].maxMessageNumber() < h.ackedBelow {
		c.Delete(h.chunks[0].sectionName(h.key))
		h.chunks[0] = nil
		h.chunks = h.chunks[1:]
	}
}

func (p *Endpoint) scheduleHistoryCheck(h *senderHistory) {
	if p.nextCheck.IsZero() || h.check.Deadline().Before(p.nextCheck) || len(p.histories) == 1 {
		p.nextCheck = h.check.Deadline()
	}
}

// resendOrExpireDueHistories goes through the senders' deduplication histories whose check is due. It resends the outcomes that a sender
// has not acknowledged, and deletes the histories of idle senders.
func (p *Endpoint) resendOrExpireDueHistories(c *state.Change, now time.Time, ownKey string, out Outbox) {
	p.nextCheck = now.Add(historyTTL)
	for _, h := range sched.Range(p.histories) {
		if !h.check.IsSet() || h.check.IsDue(now, out.Sender().ToEntity(envelope.Delivered, h.key)) {
			p.resendOutcomesOrExpireHistory(c, h, now, ownKey, out)
		}
		if h.check.Deadline().Before(p.nextCheck) {
			p.nextCheck = h.check.Deadline()
		}
	}

	if len(p.histories) == 0 {
		p.histories = nil
	}
	if soonest := now.Add(minCheckInterval); p.nextCheck.Before(soonest) {
		p.nextCheck = soonest
	}
}

func (p *Endpoint) resendOutcomesOrExpireHistory(c *state.Change, h *senderHistory, now time.Time, ownKey string, out Outbox) {
	switch {
	case h.maxNumber >= h.ackedBelow:
		reply := Outcomes{Receiver: ownKey}
		for _, k := range h.chunks {
			for i := range k.list {
				if o := &k.list[i]; o.Number >= h.ackedBelow {
					reply.List = append(reply.List, *o)
				}
			}
		}
		out.Route(envelope.Pack(h.key, &reply))
		h.check.Sent(now, resend.Background, out.Sender().ToEntity(envelope.Delivered, h.key))
	case h.keepUntil.After(now):
		h.check.Set(now.Add(historyTTL / 4))
	case h.maxNumber >= timeToNumber(now.Add(-historyTTL)):
		h.check.Set(time.UnixMicro(int64(h.maxNumber)).Add(historyTTL + time.Millisecond)) //nolint:gosec // microseconds since 1970
	default:
		for _, k := range h.chunks {
			c.Delete(k.sectionName(h.key))
		}
		delete(p.histories, h.key)
		if h.maxNumber > p.maxExpiredNumber {
			p.maxExpiredNumber = h.maxNumber
			p.writeMaxExpiredNumberSection(c)
		}
	}
}

// First returns the first message, or nil.
func (b *Batch) First() *Incoming {
	if len(b.Messages) == 0 {
		return nil
	}
	return b.toIncoming(&b.Messages[0])
}
