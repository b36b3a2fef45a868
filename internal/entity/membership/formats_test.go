package membership

import (
	"testing"

	"gamed/internal/envelope/envelopetest"
)

func TestFormats(t *testing.T) {
	envelopetest.Golden(t, &Resume{}, &Leave{}, &Dropped{}, &Removed{}, &AskMember{}, &Standing{}, &RemovalSeen{},
		NewCall("player/ann", "chat:a", &Leave{}))
}
