// Package wordmode translates between the protocol's frames and the lines that a person types and reads, for example with nc. It does no
// I/O: [Session.Execute] says what to do for a line, and [Session.AppendFrame] formats a frame. See docs/reference/protocol-words.md.
package wordmode

import (
	"slices"
	"sync"

	"gamed/internal/part"
	"gamed/internal/wire"
	"gamed/protocol"
)

const (
	emptyTopic            = "-"       // how a typed command names the topic "", the player's own
	maxPendingCommands    = 128       // commands that may wait for their replies
	maxCachedPayloads     = 64        // number of pushes and replies in the cache
	maxCacheBytes         = 128 << 10 // their size in total, in bytes
	maxWaitingAnswerBytes = 128 << 10 // size of all replies that wait for their turn, in bytes
)

// Session is the state of a connection in word mode. It is safe for concurrent use.
type Session struct {
	commands *Commands

	mu                 sync.Mutex       // guards the fields below
	topic              string           // the topic that was joined last
	loginMistakes      int              // rejected lines before hello
	ref                uint64           // the ref of the last command
	pending            []pendingCommand // commands without a reply, oldest first
	cache              []cachedPayload  // newest last
	cacheBytes         int              // size of cache
	waitingAnswerBytes int              // size of the replies in pending
	onAllAnswered      func()           // if set, called once when no command waits any more
}

// pendingCommand is a command that awaits its reply. People expect replies in the order of their commands, so an early reply is buffered
// here as text.
type pendingCommand struct {
	ref           uint64
	topic, event  string
	previousTopic string // the topic that was joined before this join, in case the join fails
	isJoin        bool
	isHello       bool // the command is hello
	answer        string
}

// cachedPayload is the last push, or the last ok reply, of one event in one topic.
type cachedPayload struct {
	isPush       bool
	topic, event string
	payload      part.Payload
}

// QueueReply queues the text of a [Reply] behind the replies to earlier commands. If there are none, or the queue is full, it returns
// false, and the caller sends the text now.
func (w *Session) QueueReply(text string) (isQueued bool) {
	w.mu.Lock()
	defer w.mu.Unlock()

	if len(w.pending) == 0 || len(w.pending) >= maxPendingCommands {
		return false
	}
	if w.waitingAnswerBytes+len(text) > maxWaitingAnswerBytes {
		text = formatFailure(protocol.CodeBusy, "too many replies are queued")
	}
	w.pending = append(w.pending, pendingCommand{answer: text})
	w.waitingAnswerBytes += len(text)
	return true
}

// IsWaiting reports whether commands are awaiting replies.
func (w *Session) IsWaiting() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.pending) > 0
}

// OnAllAnswered makes AppendFrame call f once, with the last pending reply. f must not use the session. nil cancels the call.
func (w *Session) OnAllAnswered(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.onAllAnswered = f
}

// appendAnswersInCommandOrder stores the reply to a command and appends all replies whose turn has come.
func (w *Session) appendAnswersInCommandOrder(dst []byte, index int, answer string) []byte {
	if index > 0 && w.waitingAnswerBytes+len(answer) > maxWaitingAnswerBytes {
		answer = formatFailure(protocol.CodeInternal, "the reply is too long to be queued")
	}

	w.pending[index].answer = answer
	w.waitingAnswerBytes += len(answer)
	n := 0
	for n < len(w.pending) && w.pending[n].answer != "" {
		dst = append(append(dst, w.pending[n].answer...), '\n')
		w.waitingAnswerBytes -= len(w.pending[n].answer)
		n++
	}

	w.pending = slices.Delete(w.pending, 0, n)
	if len(w.pending) == 0 {
		w.pending = nil
		if w.onAllAnswered != nil {
			w.onAllAnswered()
			w.onAllAnswered = nil
		}
	}
	return dst
}

// AppendFrame appends a frame as text for people.
func (w *Session) AppendFrame(dst, body []byte) ([]byte, error) {
	w.mu.Lock()
	defer w.mu.Unlock()

	if r, ok := wire.ParseReply(body); ok {
		return w.appendReplyAsText(dst, r)
	}
	if p, ok := wire.ParsePush(body); ok {
		w.cachePayload(cachedPayload{isPush: true, topic: string(p.Topic), event: string(p.Event), payload: p.Payload})
		return appendPushAsText(dst, p)
	}
	if g, ok := wire.ParseGoaway(body); ok {
		return append(append(dst, formatFailure(g.Code, g.Reason)...), '\n'), nil
	}

	welcome, ok := wire.ParseWelcome(body)
	if i := slices.IndexFunc(w.pending, func(q pendingCommand) bool { return q.isHello }); ok && i >= 0 {
		text, err := formatWelcome(welcome)
		return w.appendAnswersInCommandOrder(dst, i, text), err
	}
	return dst, nil // PING and PONG are not shown to people who type commands
}

// appendReplyAsText appends the reply to a command when its turn has come.
func (w *Session) appendReplyAsText(dst []byte, r wire.Reply) ([]byte, error) {
	i := slices.IndexFunc(w.pending, func(q pendingCommand) bool { return q.ref == r.Ref && q.ref != 0 && q.answer == "" })
	if i < 0 {
		return dst, nil // it has been answered already
	}

	q := &w.pending[i]
	if r.Status == protocol.CodeOK {
		w.cachePayload(cachedPayload{topic: q.topic, event: q.event, payload: r.Payload})
		text, err := formatOK(r.Payload)
		if err != nil {
			text = formatFailure(protocol.CodeInternal, "the reply cannot be shown as text")
		}
		return w.appendAnswersInCommandOrder(dst, i, text), err
	}

	if q.isJoin && w.topic == q.topic {
		w.topic = q.previousTopic
	}

	f, _ := wire.ParseFailure(r.Payload)
	return w.appendAnswersInCommandOrder(dst, i, formatFailure(r.Status, f.Message)), nil
}

// cachePayload stores a copy of m. If the cache is full, the oldest payloads are evicted.
func (w *Session) cachePayload(m cachedPayload) {
	if len(m.payload) > maxCacheBytes {
		return
	}

	i := slices.IndexFunc(w.cache, func(o cachedPayload) bool { return o.isPush == m.isPush && o.event == m.event && o.topic == m.topic })
	if i >= 0 {
		w.evictCachedPayload(i)
	}

	m.payload = m.payload.Clone()
	w.cache = append(w.cache, m)
	w.cacheBytes += len(m.payload)
	for len(w.cache) > maxCachedPayloads || w.cacheBytes > maxCacheBytes {
		w.evictCachedPayload(0)
	}
}

func (w *Session) evictCachedPayload(index int) {
	w.cacheBytes -= len(w.cache[index].payload)
	w.cache = slices.Delete(w.cache, index, index+1)
}

// topicPayloadCache implements part.TextHistory for the commands of one topic.
type topicPayloadCache struct {
	session *Session
	topic   string
}

// Pushed implements part.TextHistory.
func (m topicPayloadCache) Pushed(event string) part.Payload { return m.lastPayload(true, event) }

// Replied implements part.TextHistory.
func (m topicPayloadCache) Replied(event string) part.Payload { return m.lastPayload(false, event) }

func (m topicPayloadCache) lastPayload(isPush bool, event string) part.Payload {
	m.session.mu.Lock()
	defer m.session.mu.Unlock()

	for _, o := range m.session.cache {
		if o.isPush == isPush && o.event == event && o.topic == m.topic {
			return o.payload
		}
	}
	return nil
}
