package audit

import (
	"encoding/binary"
	"testing"

	"gamed/internal/envelope/envelopetest"
)

func TestFormats(t *testing.T) {
	hash := binary.BigEndian.AppendUint64(nil, SocketHash(5, TopicHash("chat:a")))
	envelopetest.Golden(t, &Report{}, &Check{}, envelopetest.Bytes{Name: "hash of a socket", Encoded: hash})
}
