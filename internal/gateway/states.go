package gateway

import (
	"slices"
	"strings"

	"gamed/internal/entity/membership"
	"gamed/internal/envelope"
	"gamed/internal/wire"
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

// AcceptStateOnce reports whether a room's state should be sent to a connection, which is true only once for each topic. Each repeated
// HELLO makes the player's owner send the state again, but the topic's pushes are held back only until the first state. A later state could
// overtake pushes, or undo them.
func (g *Gateway) AcceptStateOnce(conn uint64, topic string) (isFirst bool) {
	sock := g.findSocket(conn)
	if sock == nil {
		return false
	}

	sock.mu.Lock()
	defer sock.mu.Unlock()

	if slices.Contains(sock.topicsWithState, topic) {
		return false
	}

	sock.topicsWithState = append(sock.topicsWithState, strings.Clone(topic))
	return true
}
