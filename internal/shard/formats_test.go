package shard

import (
	"testing"

	"gamed/internal/envelope"
	"gamed/internal/envelope/envelopetest"
)

func TestFormats(t *testing.T) {
	envelopetest.Golden(t, &Returned{}, *newMoved(new(envelope.NewGone("player/ann", 5, 0))))
}
