package membership

import (
	"testing"
	"time"

	"gamed/internal/envelope/envelopetest"
)

func TestFormats(t *testing.T) {
	envelopetest.Golden(t, &Resume{}, &Leave{}, &Dropped{}, &Stale{}, &Removed{}, &AskMember{}, &NoMember{}, &Notice{}, &Share{},
		*NewCall("player/ann", "chat:a", &Leave{}, time.Second))
}
