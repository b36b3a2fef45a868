package tally

import (
	"testing"

	"gamed/internal/envelope/envelopetest"
)

func TestFormats(t *testing.T) {
	envelopetest.Golden(t, &Reopen{}, &Collect{}, &Tallied{})
}
