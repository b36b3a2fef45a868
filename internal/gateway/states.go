package gateway

import (
	"slices"
	"strings"
	"unsafe"

	"gamed/internal/base/sched"
	"gamed/internal/entity/membership"
	"gamed/internal/entity/stream"
	"gamed/internal/envelope"
	"gamed/internal/wire"
	"gamed/protocol"
)

// WELCOME announces the push "state" for each topic that the client has missed. The player's request for it is not replicated, and the
// request, its reply or the push may be lost in a move. Only the gateway knows what has arrived, so it asks again.

// topicState is what a socket knows about the push "state" of one topic.
type topicState struct {
	topic          string
	isAnnounced    bool // by WELCOME
	hasCome        bool // or the relay has asked for it. Each repeated HELLO makes the player's owner send it again
	hasStreamBegun bool // the relay has been told to write the room's pushes, and may have done so
}

// findTopicState returns nil if the socket has none for the topic. The caller holds the socket's mutex.
func (sock *socket) findTopicState(topic string) *topicState {
	if i := slices.IndexFunc(sock.states, func(s topicState) bool { return s.topic == topic }); i >= 0 {
		return &sock.states[i]
	}
	return nil
}

func (sock *socket) ensureTopicState(topic string) *topicState {
	if sock.findTopicState(topic) == nil {
		sock.states = append(sock.states, topicState{topic: strings.Clone(topic)})
	}
	return sock.findTopicState(topic)
}

func (sock *socket) expectStates(topics []wire.Missed) {
	sock.mu.Lock()
	defer sock.mu.Unlock()

	for _, m := range topics {
		if m.Missed && m.Topic != "" {
			sock.ensureTopicState(m.Topic).isAnnounced = true
		}
	}

	sock.knowsAnnounced = true
	sock.states = slices.DeleteFunc(sock.states, func(s topicState) bool { return !s.isAnnounced && !s.hasCome })
	if len(sock.states) == 0 {
		sock.states = nil
	}
}

// requestDueStates is called when messages of the player's owner may have been lost. The caller holds the socket's mutex.
func (g *Gateway) requestDueStates(sock *socket) {
	for _, s := range sock.states {
		if s.isAnnounced && !s.hasCome {
			ask := envelope.Pack(sock.key, &membership.AskMember{Topic: s.topic, HeldConn: sock.id})
			_ = g.router.RouteToPartition(ask, sock.partition) // otherwise the relay's hold times out, and the client resumes
		}
	}
}

// WatchRelay must see each message for a relay before the relay gets it.
func (g *Gateway) WatchRelay(e *envelope.Envelope) {
	switch e.Kind {
	case envelope.Repair: // the relay will ask for the state on its own
		if sock := g.findSocket(e.Conn); sock != nil {
			sock.noteState(e.Topic)
		}
	case envelope.Attach:
		g.watchAttach(e.Conn, e.Topic, e.Flags)
	case envelope.RollCall:
		var page stream.RollCall
		if envelope.Unmarshal(e.Payload, &page) == nil && page.AreNew {
			for _, conn := range sched.Range(page.Conns) {
				g.watchAttach(conn, e.Topic, envelope.FlagHold)
			}
		}
	default: // the other kinds begin no stream
	}
}

// watchAttach notes a stream that does not wait for a state. One that waits for the reply to a join begins when that is overdue.
func (g *Gateway) watchAttach(conn uint64, topic string, flags envelope.Flags) {
	if sock := g.findSocket(conn); sock != nil && !flags.Has(envelope.FlagMissed) {
		sock.noteStreamBegins(topic)
	}
}

// noteState reports whether this is the socket's first state of a topic.
func (sock *socket) noteState(topic string) (isFirst bool) {
	sock.mu.Lock()
	defer sock.mu.Unlock()

	s := sock.ensureTopicState(topic)
	isFirst = !s.hasCome
	s.hasCome = true
	return isFirst
}

// noteStreamBegins records nothing for a topic that WELCOME has not announced, so an ordinary membership takes no memory here.
func (sock *socket) noteStreamBegins(topic string) {
	sock.mu.Lock()
	defer sock.mu.Unlock()
	if !sock.knowsAnnounced || sock.findTopicState(topic) != nil {
		sock.ensureTopicState(topic).hasStreamBegun = true
	}
}

// A state has a place in two orders. It must neither overtake the room's pushes nor undo them, so if those may have begun, the topic's
// relay writes it. What the player's entity has sent after it waits until then, so that the state undoes no reply and no push of the
// player's own stream. If they have not begun, as in an ordinary resume, nothing waits. Otherwise a busy chat would hold back the state of
// a show.

// writeInTurn writes e, and then the messages that wait behind it. It stops at a state that needs its relay, and goes on after that.
func (g *Gateway) writeInTurn(sock *socket, e *envelope.Envelope) {
	for ; e != nil; e = sock.takeQueued() {
		switch {
		case !e.Flags.Has(envelope.FlagState):
			g.write(sock, e)
		case !g.beginStreamWith(sock, e):
			g.Relays.InsertState(e, sock.noteState(e.Topic), func() { g.writeInTurn(sock, sock.takeQueued()) })
			return
		}
	}
}

// beginStreamWith writes an announced state and returns true, unless the topic's stream may have begun.
func (g *Gateway) beginStreamWith(sock *socket, state *envelope.Envelope) bool {
	sock.mu.Lock()
	defer sock.mu.Unlock()

	s := sock.findTopicState(state.Topic)
	if s == nil || s.hasCome || s.hasStreamBegun {
		return false
	}

	s.hasCome = true
	sock.conn.Send(state.Payload)
	g.Relays.ReleaseStream(sock.id, state.Topic, state.Offset) // under the mutex, so that an Attach which is not noted yet comes after it
	return true
}

// writeQueue holds the messages that wait for a state, in the order of their arrival.
type writeQueue struct {
	messages []envelope.Envelope
	bytes    int
}

// maxBytesBehindState limits a writeQueue. All of them together also count towards the memory budget of the send queues.
const maxBytesBehindState = 2 * envelope.MaxSize

func queuedSize(e *envelope.Envelope) int { return int(unsafe.Sizeof(*e)) + len(e.Payload) }

// queueIfBehindState reports whether e has to wait, and keeps a copy of it then. If e is a state that need not wait, later messages do.
func (sock *socket) queueIfBehindState(e *envelope.Envelope) bool {
	isState := e.Flags.Has(envelope.FlagState)
	if !isState && sock.behindState.Load() == nil {
		return false
	}

	sock.mu.Lock()
	defer sock.mu.Unlock()

	q := sock.behindState.Load()
	switch {
	case q == nil && isState:
		sock.behindState.Store(&writeQueue{})
	case q == nil:
	case q.bytes+queuedSize(e) > maxBytesBehindState:
		sock.conn.Goaway(protocol.CodeUnavailable, "too much came after a topic's state: resume", 0)
	default:
		q.messages = append(q.messages, e.Clone())
		sock.resizeQueue(q, q.bytes+queuedSize(e))
	}
	return q != nil
}

// resizeQueue records the size of the socket's queue. The caller holds the socket's mutex.
func (sock *socket) resizeQueue(q *writeQueue, bytes int) {
	sock.conn.ChargeWithheld(q.bytes, bytes)
	q.bytes = bytes
}

// dropQueued frees the messages that wait for a state. The caller holds the socket's mutex.
func (sock *socket) dropQueued() {
	if q := sock.behindState.Load(); q != nil {
		q.messages = nil
		sock.resizeQueue(q, 0)
	}
}

// takeQueued returns the next message that has waited. If there is none it returns nil, and later messages do not wait.
func (sock *socket) takeQueued() *envelope.Envelope {
	sock.mu.Lock()
	defer sock.mu.Unlock()

	q := sock.behindState.Load()
	if len(q.messages) == 0 {
		sock.behindState.Store(nil)
		return nil
	}

	e := q.messages[0]
	q.messages[0] = envelope.Envelope{}
	q.messages = q.messages[1:]
	sock.resizeQueue(q, q.bytes-queuedSize(&e))
	return &e
}
