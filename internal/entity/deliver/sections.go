package deliver

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"

	"gamed/internal/envelope"
	"gamed/internal/state"
	"gamed/protocol"
)

// The sections of an entity's state.
const (
	messageSection = "d/" // + number: a message without an outcome
	historySection = "e/" // + sender's key, NUL, number: a chunk of executed messages
	forgotSection  = "e"  // see Post.forgot
)

func clone(s string) string { return strings.Clone(s) }

func (m *message) section() string { return messageSection + strconv.FormatUint(m.number, 36) }

// append encodes the message, for the state and for the way to the receiver.
func (m *message) append(b []byte) []byte {
	b = protocol.AppendUint(protocol.AppendUint(b, m.number), m.id)
	for _, s := range []string{m.topic, m.to.Player, m.to.Topic, m.event} {
		b = protocol.AppendStr(b, s)
	}
	return protocol.AppendBin(b, m.payload)
}

func (m *message) record(c *state.Change) { c.Put(m.section(), m.append(nil)) }

// reader reads values, and remembers in bad whether any was damaged.
type reader struct {
	*protocol.Cursor
	bad bool
}

func (r *reader) uint() uint64 {
	n, ok := r.Uint()
	r.bad = r.bad || !ok
	return n
}

func (r *reader) text() []byte {
	v, ok := r.Text()
	r.bad = r.bad || !ok
	return v
}

// parseMessage reads a message. Its payload aliases the input.
func parseMessage(c *protocol.Cursor) (m message, ok bool) {
	r := reader{Cursor: c}
	m.number, m.id = r.uint(), r.uint()
	m.topic, m.to.Player, m.to.Topic, m.event = string(r.text()), string(r.text()), string(r.text()), string(r.text())
	m.payload = r.text()
	return m, !r.bad
}

func (k *chunk) section(key string) string {
	return historySection + key + "\x00" + strconv.FormatUint(k.index, 36)
}

func (k *chunk) record(c *state.Change, key string) {
	var b []byte
	for i := range k.list {
		b = k.list[i].append(b)
	}
	c.Put(k.section(key), b)
}

// append encodes the outcome, for the state and for the way to the sender. If the message was executed without a refusal, the code takes
// one byte.
func (o *outcome) append(b []byte) []byte {
	b = protocol.AppendUint(protocol.AppendUint(b, o.number), o.id)
	if o.code == protocol.CodeOK {
		return protocol.AppendNil(b)
	}
	return protocol.AppendStr(protocol.AppendStr(b, string(o.code)), o.text)
}

func parseOutcome(c *protocol.Cursor) (o outcome, ok bool) {
	r := reader{Cursor: c}
	o.number, o.id, o.code = r.uint(), r.uint(), protocol.CodeOK
	if !c.Nil() {
		o.code, o.text = protocol.Code(r.text()), string(r.text())
	}
	return o, !r.bad
}

func (p *Post) recordForgot(c *state.Change) {
	c.Put(forgotSection, protocol.AppendUint(nil, p.forgot))
}

// Record puts everything into a change.
func (p *Post) Record(c *state.Change) {
	if p == nil {
		return
	}
	for _, q := range p.queues {
		for i := range q.list {
			q.list[i].record(c)
		}
	}
	if p.forgot != 0 {
		p.recordForgot(c)
	}
	for _, h := range p.histories {
		for _, k := range h.chunks {
			k.record(c, h.key)
		}
	}
}

// Load makes the Post from an entity's state; nil if the state has none. The next Flush sends all waiting messages. bad is the number of
// damaged sections, which are lost.
func Load(now time.Time, sections state.Sections) (p *Post, bad int) {
	loaded := Post{}
	cur := protocol.NewCursor(sections[forgotSection])
	loaded.forgot, _ = cur.Uint()
	var messages []message
	for name, b := range sections {
		cur, good := protocol.NewCursor(b), true
		if strings.HasPrefix(name, messageSection) {
			var m message
			if m, good = parseMessage(&cur); good {
				messages = append(messages, m)
			}
		} else if chunk, ok := strings.CutPrefix(name, historySection); ok {
			good = loaded.loadChunk(now, chunk, &cur)
		}
		if !good {
			bad++
		}
	}
	slices.SortFunc(messages, func(a, b message) int { return cmp.Compare(a.number, b.number) })
	for _, m := range messages {
		key := envelope.KeyOf(m.to)
		q := loaded.queues[key]
		if q == nil {
			q = loaded.queue(key)
			loaded.send(q)
		}
		loaded.push(q, m)
		loaded.last = m.number
	}
	for _, h := range loaded.histories {
		slices.SortFunc(h.chunks, func(a, b *chunk) int { return cmp.Compare(a.index, b.index) })
	}
	if loaded.Empty() && loaded.forgot == 0 {
		return nil, bad
	}
	return &loaded, bad
}

func (p *Post) loadChunk(now time.Time, name string, cur *protocol.Cursor) bool {
	key, number, _ := strings.Cut(name, "\x00")
	n, err := strconv.ParseUint(number, 36, 64)
	if err != nil {
		return false
	}
	k := &chunk{index: n}
	for len(cur.Rest()) > 0 {
		o, ok := parseOutcome(cur)
		if !ok {
			return false
		}
		k.list = append(k.list, o)
	}
	h := p.histories[key]
	if h == nil {
		if p.histories == nil {
			p.histories = map[string]*history{}
		}
		h = &history{key: clone(key), look: now.Add(askAfter), keep: now.Add(remember)}
		p.histories[h.key] = h
		p.look = h.look
	}
	h.top = max(h.top, k.last())
	h.chunks = append(h.chunks, k)
	return true
}

// Pending reports whether a state has messages without an outcome.
func Pending(s state.Sections) bool {
	for name := range s {
		if strings.HasPrefix(name, messageSection) {
			return true
		}
	}
	return false
}
