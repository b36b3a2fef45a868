package room

import (
	"testing"

	"gamed/internal/envelope"
	"gamed/internal/envelope/envelopetest"
	"gamed/internal/part"
	"gamed/protocol"
)

func TestFormats(t *testing.T) {
	r := roster{nodes: []envelope.NodeID{{Name: "a", Boot: 9}}}
	m := member{session: "session", node: r.nodes[0], conn: 5, joined: 1, seq: 2, since: 3, away: true, missed: true, group: "red"}
	k := answered{order: 1, sum: 2, answer: part.Answer{Code: protocol.CodeOK, Payload: part.EmptyMap}}
	envelopetest.Golden(t, &storedRounds{},
		envelopetest.Bytes{Name: "member", Encoded: m.append(nil, r.nodes)},
		envelopetest.Bytes{Name: "nodes", Encoded: r.appendNodes(nil)},
		envelopetest.Bytes{Name: "answered", Encoded: k.append(nil)})
}
