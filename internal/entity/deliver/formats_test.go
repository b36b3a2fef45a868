package deliver

import (
	"slices"
	"testing"

	"gamed/internal/envelope"
	"gamed/internal/envelope/envelopetest"
)

func TestFormats(t *testing.T) {
	envelopetest.Golden(t, &Batch{}, &Outcomes{}, &message{}, &outcome{}, &parkedMessage{})
}

// The largest batch and its reply must pass the receiver's size check.
func TestBatch_LargestDecodes(t *testing.T) {
	m := message{1, 2, "from:", "ann", "to:", "event", []byte{1}, Terms{true, true, true, true, 1, 1}, "guest-a", true}
	o := outcome{1, 2, "code", "text"}
	envelopetest.As[Batch](envelope.Pack("", &Batch{"sender", slices.Repeat([]message{m}, batchMessages.Value()), 1, true}))
	most := batchMessages.Value() + (keptChunks+1)*chunkSize
	envelopetest.As[Outcomes](envelope.Pack("", &Outcomes{"receiver", slices.Repeat([]outcome{o}, most), 1}))
}
