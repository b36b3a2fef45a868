package ops

import (
	"testing"

	"gamed/internal/envelope/envelopetest"
)

func TestFormats(t *testing.T) {
	envelopetest.Golden(t, &queryMessage{}, &answerMessage{}, &idempotencyEntry{},
		&marksRequest{}, &traceRequest{},
		&statsRequest{}, &listRequest{}, &deadLettersRequest{}, &playerRequest{}, &roomRequest{}, &roomStateRequest{}, &letterRequest{},
		&revokeRequest{}, &revocationsRequest{}, &backupRequest{}, &backendRequest{}, &extendRequest{})
}
