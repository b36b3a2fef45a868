package deliver

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"

	"gamed/internal/base/sched"
	"gamed/internal/envelope"
	"gamed/internal/store/state"
	"gamed/internal/wire"
)

func (m *message) sectionName() string {
	return state.DeliveryPrefix + strconv.FormatUint(m.Number, 36)
}

func (m *message) writeSection(c *state.Change) { c.Put(m.sectionName(), envelope.Marshal(m)) }

func (l *parkedMessage) sectionName() string {
	return state.ParkedDeliveryPrefix + strconv.FormatUint(l.Message.ID, 36)
}

func (l *parkedMessage) writeSection(c *state.Change) { c.Put(l.sectionName(), envelope.Marshal(l)) }

func (k *outcomeChunk) sectionName(senderKey string) string {
	return state.ExecutedPrefix + senderKey + "\x00" + strconv.FormatUint(k.index, 36)
}

func (k *outcomeChunk) writeSection(c *state.Change, senderKey string) {
	c.Put(k.sectionName(senderKey), envelope.Marshal(k.list))
}

func (p *Endpoint) writeMaxExpiredNumberSection(c *state.Change) {
	c.Put(state.ExpiredNumberSection, wire.AppendUint(nil, p.maxExpiredNumber))
}

// Record adds the Endpoint's whole persistent state to c: its queued and parked messages, and what it has executed for each sender.
func (p *Endpoint) Record(c *state.Change) {
	if p == nil {
		return
	}

	for _, q := range sched.Range(p.queues) {
		for i := range q.list {
			q.list[i].writeSection(c)
		}
	}

	for _, l := range sched.Range(p.parked) {
		l.writeSection(c)
	}
	if p.maxExpiredNumber != 0 {
		p.writeMaxExpiredNumberSection(c)
	}

	for _, h := range sched.Range(p.histories) {
		for _, k := range h.chunks {
			k.writeSection(c, h.key)
		}
	}
}

// Load creates the Endpoint from an entity's state; nil if the state has none. The next Flush sends all waiting messages. damaged is the
// number of corrupt sections, which are lost.
func Load(now time.Time, sections state.Sections) (p *Endpoint, damaged int) {
	loaded := Endpoint{}
	cur := wire.NewCursor(sections[state.ExpiredNumberSection])
	loaded.maxExpiredNumber, _ = cur.Uint()

	var messages []message
	for name, b := range sched.Range(sections) {
		isValid := true
		if strings.HasPrefix(name, state.DeliveryPrefix) {
			var m message
			isValid = envelope.Unmarshal(b, &m) == nil
			if isValid {
				messages = append(messages, m)
			}
		} else if strings.HasPrefix(name, state.ParkedDeliveryPrefix) {
			l := new(parkedMessage)
			isValid = envelope.Unmarshal(b, l) == nil
			if isValid {
				loaded.addParkedInMemory(l)
				loaded.RetryPostponedAt = now
			}
		} else if chunk, ok := strings.CutPrefix(name, state.ExecutedPrefix); ok {
			isValid = loaded.loadHistoryChunk(now, chunk, b)
		}

		if !isValid {
			damaged++
		}
	}

	slices.SortFunc(messages, func(a, b message) int { return cmp.Compare(a.Number, b.Number) })
	for _, m := range messages {
		q := loaded.ensureQueue(m.receiverKey())
		loaded.markQueueReady(q)
		loaded.appendToQueue(q, m)
		loaded.lastNumber = m.Number
	}

	for _, h := range sched.Range(loaded.histories) {
		slices.SortFunc(h.chunks, func(a, b *outcomeChunk) int { return cmp.Compare(a.index, b.index) })
	}
	if loaded.IsEmpty() && loaded.maxExpiredNumber == 0 {
		return nil, damaged
	}
	return &loaded, damaged
}

func (p *Endpoint) loadHistoryChunk(now time.Time, name string, encoded []byte) (isValid bool) {
	key, number, _ := strings.Cut(name, "\x00")
	n, err := strconv.ParseUint(number, 36, 64)
	k := &outcomeChunk{index: n}
	if err != nil || envelope.Unmarshal(encoded, &k.list) != nil {
		return false
	}

	h := p.histories[key]
	if h == nil {
		h = &senderHistory{key: strings.Clone(key), keepUntil: now.Add(historyTTL)}
		h.check.Set(now.Add(ackDelay))
		p.addHistory(h)
		p.nextCheck = h.check.Deadline()
	}

	h.maxNumber = max(h.maxNumber, k.maxMessageNumber())
	h.chunks = append(h.chunks, k)
	return true
}

// HasPending reports whether an entity's state has Deliver messages that await their outcome, or whose outcome no handler has taken.
func HasPending(s state.Sections) bool {
	return s.HasPrefix(state.DeliveryPrefix) || s.HasPrefix(state.ParkedDeliveryPrefix)
}
