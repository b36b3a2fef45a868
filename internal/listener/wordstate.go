package listener

import (
	"slices"

	"gamed/internal/part"
	"gamed/protocol"
)

const (
	emptyTopic = "-"       // how people write the topic "" in word mode
	maxAsked   = 128       // commands that may wait for their answers
	maxMemos   = 64        // number of pushes and answers that are remembered
	memoBytes  = 128 << 10 // their size in total, in bytes
	waitBytes  = 128 << 10 // size of all answers that wait for their turn, in bytes
)

// wordState is what a connection in word mode remembers. Conn.mu guards it.
type wordState struct {
	topic string     // the topic that was joined last
	ref   uint64     // the ref of the last command
	asked []question // commands without an answer, oldest first
	memos []memo     // newest last
	bytes int        // size of memos
	waits int        // size of the answers in asked
	quiet func()     // if set, called once when no command waits any more
}

// question is a command that waits for its answer. People expect the answers in the order of their commands. So an answer that comes too
// early is kept here as text.
type question struct {
	ref          uint64
	topic, event string
	before       string // the topic that was joined before this join, in case the join fails
	joins        bool
	welcome      bool // the command is hello
	answer       string
}

// memo is the last push, or the last ok answer, of one event in one topic.
type memo struct {
	push         bool
	topic, event string
	payload      part.Payload
}

// say answers a command that makes no call, after the answers to earlier commands.
func (c *Conn) say(text string) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if w := c.words; len(w.asked) > 0 && len(w.asked) < maxAsked {
		if w.waits+len(text) > waitBytes {
			text = failureText(protocol.CodeBusy, "too many answers wait for their turn")
		}
		w.asked = append(w.asked, question{answer: text})
		w.waits += len(text)
		return
	}

	if !c.ending() {
		c.write(append([]byte(text), '\n'), false)
	}
}

// answered stores the answer to a command and appends all answers whose turn has come.
func (w *wordState) answered(dst []byte, i int, text string) []byte {
	if i > 0 && w.waits+len(text) > waitBytes {
		text = failureText(protocol.CodeInternal, "the answer is too long to wait for its turn")
	}

	w.asked[i].answer = text
	w.waits += len(text)
	n := 0
	for n < len(w.asked) && w.asked[n].answer != "" {
		dst = append(append(dst, w.asked[n].answer...), '\n')
		w.waits -= len(w.asked[n].answer)
		n++
	}

	w.asked = slices.Delete(w.asked, 0, n)
	if len(w.asked) == 0 {
		w.asked = nil
		if w.quiet != nil {
			w.quiet()
			w.quiet = nil
		}
	}
	return dst
}

// asking reports whether commands wait for their answers.
func (c *Conn) asking() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.words != nil && len(c.words.asked) > 0
}

// show appends a frame as text for people.
func (w *wordState) show(dst, body []byte) ([]byte, error) {
	if r, ok := protocol.ParseReply(body); ok {
		return w.showReply(dst, r)
	}
	if p, ok := protocol.ParsePush(body); ok {
		w.remember(memo{push: true, topic: string(p.Topic), event: string(p.Event), payload: p.Payload})
		return showPush(dst, p)
	}
	if g, ok := protocol.ParseGoaway(body); ok {
		return append(append(dst, failureText(g.Code, g.Reason)...), '\n'), nil
	}

	welcome, ok := protocol.ParseWelcome(body)
	if i := slices.IndexFunc(w.asked, func(q question) bool { return q.welcome }); ok && i >= 0 {
		text, err := showWelcome(welcome)
		return w.answered(dst, i, text), err
	}
	return dst, nil // PING and PONG do not exist in word mode
}

// showReply appends the answer to a command when its turn has come.
func (w *wordState) showReply(dst []byte, r protocol.Reply) ([]byte, error) {
	i := slices.IndexFunc(w.asked, func(q question) bool { return q.ref == r.Ref && q.ref != 0 && q.answer == "" })
	if i < 0 {
		return dst, nil // it has been answered already
	}

	q := &w.asked[i]
	if r.Status == protocol.CodeOK {
		w.remember(memo{topic: q.topic, event: q.event, payload: r.Payload})
		text, err := showOK(r.Payload)
		if err != nil {
			text = failureText(protocol.CodeInternal, "the answer cannot be shown as text")
		}
		return w.answered(dst, i, text), err
	}

	if q.joins && w.topic == q.topic {
		w.topic = q.before
	}

	f, _ := protocol.ParseFailure(r.Payload)
	return w.answered(dst, i, failureText(r.Status, f.Message)), nil
}

// remember stores a copy of m. If that is too much, the oldest memos are dropped.
func (w *wordState) remember(m memo) {
	if len(m.payload) > memoBytes {
		return
	}

	i := slices.IndexFunc(w.memos, func(o memo) bool { return o.push == m.push && o.event == m.event && o.topic == m.topic })
	if i >= 0 {
		w.forget(i)
	}

	m.payload = m.payload.Clone()
	w.memos = append(w.memos, m)
	w.bytes += len(m.payload)
	for len(w.memos) > maxMemos || w.bytes > memoBytes {
		w.forget(0)
	}
}

func (w *wordState) forget(i int) {
	w.bytes -= len(w.memos[i].payload)
	w.memos = slices.Delete(w.memos, i, i+1)
}

// memory implements part.Memory for the commands of one topic.
type memory struct {
	conn  *Conn
	topic string
}

// Pushed implements part.Memory.
func (m memory) Pushed(event string) part.Payload { return m.recall(true, event) }

// Replied implements part.Memory.
func (m memory) Replied(event string) part.Payload { return m.recall(false, event) }

func (m memory) recall(push bool, event string) part.Payload {
	m.conn.mu.Lock()
	defer m.conn.mu.Unlock()

	if m.conn.words == nil {
		return nil
	}

	for _, o := range m.conn.words.memos {
		if o.push == push && o.event == event && o.topic == m.topic {
			return o.payload
		}
	}
	return nil
}
