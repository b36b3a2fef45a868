package tally

import (
	"testing"

	"gamed/internal/envelope/envelopetest"
)

func TestFormats(t *testing.T) {
	envelopetest.Golden(t, &Settle{}, &Settled{}, &Reopen{}, &Collect{}, &Tallied{})
}
