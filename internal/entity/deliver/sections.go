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
	messageSection = "d/"  // + number: a message without an outcome
	historySection = "e/"  // + sender's key, NUL, number: a chunk of executed messages
	letterSection  = "dl/" // + id: a letter
	forgotSection  = "e"   // see Post.forgot
)

func (m *message) section() string { return messageSection + strconv.FormatUint(m.Number, 36) }

func (m *message) record(c *state.Change) { c.Put(m.section(), envelope.Marshal(m)) }

func (l *letter) section() string { return letterSection + strconv.FormatUint(l.Message.ID, 36) }

func (l *letter) record(c *state.Change) { c.Put(l.section(), envelope.Marshal(l)) }

func (k *chunk) section(key string) string {
	return historySection + key + "\x00" + strconv.FormatUint(k.index, 36)
}

func (k *chunk) record(c *state.Change, key string) { c.Put(k.section(key), envelope.Marshal(k.list)) }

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

	for _, l := range p.letters {
		l.record(c)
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
		good := true
		if strings.HasPrefix(name, messageSection) {
			var m message
			good = envelope.Unmarshal(b, &m) == nil
			if good {
				messages = append(messages, m)
			}
		} else if strings.HasPrefix(name, letterSection) {
			l := new(letter)
			good = envelope.Unmarshal(b, l) == nil
			if good {
				loaded.addLetter(l)
				loaded.TellAt = now
			}
		} else if chunk, ok := strings.CutPrefix(name, historySection); ok {
			good = loaded.loadChunk(now, chunk, b)
		}

		if !good {
			bad++
		}
	}

	slices.SortFunc(messages, func(a, b message) int { return cmp.Compare(a.Number, b.Number) })
	for _, m := range messages {
		q := loaded.queue(envelope.KeyOf(m.to()))
		loaded.send(q)
		loaded.push(q, m)
		loaded.last = m.Number
	}

	for _, h := range loaded.histories {
		slices.SortFunc(h.chunks, func(a, b *chunk) int { return cmp.Compare(a.index, b.index) })
	}
	if loaded.Empty() && loaded.forgot == 0 {
		return nil, bad
	}
	return &loaded, bad
}

func (p *Post) loadChunk(now time.Time, name string, b []byte) bool {
	key, number, _ := strings.Cut(name, "\x00")
	n, err := strconv.ParseUint(number, 36, 64)
	k := &chunk{index: n}
	if err != nil || envelope.Unmarshal(b, &k.list) != nil {
		return false
	}

	h := p.histories[key]
	if h == nil {
		h = &history{key: strings.Clone(key), look: now.Add(askAfter), keep: now.Add(remember)}
		p.addHistory(h)
		p.look = h.look
	}

	h.top = max(h.top, k.last())
	h.chunks = append(h.chunks, k)
	return true
}

// Pending reports whether a state has messages without an outcome, or letters.
func Pending(s state.Sections) bool { return s.HasPrefix(messageSection) || s.HasPrefix(letterSection) }
