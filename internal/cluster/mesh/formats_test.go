package mesh

import (
	"testing"

	"gamed/internal/envelope/envelopetest"
)

func TestFormats(t *testing.T) {
	a := NodeID{Name: "a", Boot: 1}
	b := NodeID{Name: "b", Boot: 2}
	c := NodeID{Name: "c", Boot: 3}

	state := []byte("state")
	h := hello{WireMin: 4, WireMax: 5, Cluster: "live", Config: 6, Node: a, Lane: 1, To: b, Seq: 7, Seen: 8, State: state,
		Via: "via", Target: c}
	w := welcome{Node: b, Wire: 5, State: state}
	envelopetest.Golden(t,
		envelopetest.Bytes{Name: "hello", Encoded: h.appendTo(nil)},
		envelopetest.Bytes{Name: "welcome", Encoded: w.appendTo(nil)},
		envelopetest.Bytes{Name: "refusal", Encoded: appendRefusal(nil, 1, "text")},
		envelopetest.Bytes{Name: "ping", Encoded: appendPing(nil, 9, state)},
		envelopetest.Bytes{Name: "pong", Encoded: appendPong(nil, 9, state)})
}
