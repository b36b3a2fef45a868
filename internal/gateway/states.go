package gateway

import (
	"slices"
	"strings"
	"unsafe"

	"gamed/internal/entity/membership"
	"gamed/internal/envelope"
	"gamed/internal/wire"
	"gamed/protocol"
)

// WELCOME announces the push "state" for each topic that the client has missed. The player's request for it is not replicated, and the
// request, its reply or the push may be lost in a move. Only the gateway knows what has arrived, so it asks again.

func (sock *socket) expectStates(topics []wire.Missed) {
	sock.mu.Lock()
	defer sock.mu.Unlock()
	for _, m := range topics {
		if m.Missed && m.Topic != "" {
			sock.missedTopics = append(sock.missedTopics, strings.Clone(m.Topic))
		}
	}
}

// requestDueStates is called when messages of the player's owner may have been lost. The caller holds the socket's mutex.
func (g *Gateway) requestDueStates(sock *socket) {
	for _, topic := range sock.missedTopics {
		if !slices.Contains(sock.topicsWithState, topic) {
			ask := envelope.Pack(sock.key, &membership.AskMember{Topic: topic, HeldConn: sock.id})
			_ = g.router.RouteToPartition(ask, sock.partition) // otherwise the relay's hold times out, and the client resumes
		}
	}
}

// ExpectRepair tells the gateway that the relay is about to ask for a topic's state on its own.
func (g *Gateway) ExpectRepair(conn uint64, topic string) {
	if sock := g.findSocket(conn); sock != nil {
		sock.noteState(topic)
	}
}

// noteState reports whether this is the socket's first state of a topic. Each repeated HELLO makes the player's owner send it again.
func (sock *socket) noteState(topic string) (isFirst bool) {
	sock.mu.Lock()
	defer sock.mu.Unlock()

	if slices.Contains(sock.topicsWithState, topic) {
		return false
	}

	sock.topicsWithState = append(sock.topicsWithState, strings.Clone(topic))
	return true
}

// A state has a place in two orders. The topic's relay writes it, so that it neither overtakes the room's pushes nor undoes them. What the
// player's entity has sent after it waits until then, so that the state undoes no reply and no push of the player's own stream.

// writeQueue holds the messages that wait for a state, in the order of their arrival.
type writeQueue struct {
	messages  []envelope.Envelope
	bytes     int // of messages, and of the message whose turn it is
	turnBytes int // of the latter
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
		first := &writeQueue{turnBytes: queuedSize(e)}
		sock.behindState.Store(first)
		sock.resizeQueue(first, first.turnBytes)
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
		sock.resizeQueue(q, q.turnBytes)
	}
}

// takeQueued ends the turn of a message, and returns the next one. If there is none it returns nil, and later messages do not wait.
func (sock *socket) takeQueued() *envelope.Envelope {
	sock.mu.Lock()
	defer sock.mu.Unlock()

	q := sock.behindState.Load()
	sock.resizeQueue(q, q.bytes-q.turnBytes)
	if len(q.messages) == 0 {
		sock.behindState.Store(nil)
		return nil
	}

	e := q.messages[0]
	q.messages[0] = envelope.Envelope{}
	q.messages = q.messages[1:]
	q.turnBytes = queuedSize(&e)
	return &e
}

func (g *Gateway) passStateToRelay(sock *socket, state *envelope.Envelope) {
	g.Relays.InsertState(state, sock.noteState(state.Topic), func() {
		for e := sock.takeQueued(); e != nil; e = sock.takeQueued() {
			if e.Flags.Has(envelope.FlagState) {
				g.passStateToRelay(sock, e)
				return
			}
			g.write(sock, e)
		}
	})
}
