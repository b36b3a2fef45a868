package ops

import (
	"testing"

	"gamed/internal/envelope/envelopetest"
	"gamed/internal/shard/poison"
)

func TestFormats(t *testing.T) {
	envelopetest.Golden(t, &queryMessage{}, &answerMessage{}, &idempotencyEntry{},
		&marksRequest{}, &poison.Mark{}, &traceRequest{},
		&statsRequest{}, &listRequest{}, &deadLettersRequest{}, &playerRequest{}, &roomRequest{}, &roomStateRequest{}, &letterRequest{},
		&revokeRequest{}, &revocationsRequest{}, &backupRequest{}, &backendRequest{}, &extendRequest{})
}
