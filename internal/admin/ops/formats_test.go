package ops

import (
	"testing"

	"gamed/internal/envelope/envelopetest"
)

func TestFormats(t *testing.T) {
	envelopetest.Golden(t, &queryMessage{}, &answerMessage{}, &idempotencyEntry{},
		&marksRequest{},
		&statsRequest{}, &playersRequest{}, &deadLettersRequest{}, &playerRequest{}, &roomRequest{}, &roomStateRequest{}, &letterRequest{},
		&revokeRequest{}, &revocationsRequest{}, &backupRequest{}, &backendRequest{}, &extendRequest{})
}
