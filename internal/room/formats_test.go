package room

import (
	"testing"

	"gamed/internal/envelope"
	"gamed/internal/envelope/envelopetest"
)

func TestFormats(t *testing.T) {
	r := roster{nodes: []envelope.NodeID{{Name: "a", Boot: 9}}}
	withTerm := roster{nodes: r.nodes, historyTerm: 7}
	m := member{session: "session", node: r.nodes[0], conn: 5, joinOffset: 1, seq: 2, joinRef: 4, attachOffset: 3,
		isAwayForGame: true, hasMissed: true, group: "red"}
	envelopetest.Golden(t, &storedRounds{}, &socketRange{},
		envelopetest.Bytes{Name: "member", Encoded: m.appendEncoded(nil, r.nodes)},
		envelopetest.Bytes{Name: "nodes", Encoded: r.appendEncodedNodes(nil)},
		envelopetest.Bytes{Name: "nodes and start term", Encoded: withTerm.appendEncodedNodes(nil)})
}
