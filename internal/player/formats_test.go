package player

import (
	"testing"

	"gamed/internal/envelope"
	"gamed/internal/envelope/envelopetest"
)

func TestFormats(t *testing.T) {
	s := session{id: "session", node: envelope.NodeID{Name: "a", Boot: 9}, conn: 5, text: true, role: "host", began: 1, lost: 2, attempt: 3,
		topics: []string{"chat:a"}}
	envelopetest.Golden(t, &storedLeave{}, envelopetest.Bytes{Name: "session", Encoded: s.append(nil)})
}
