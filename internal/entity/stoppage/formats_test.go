package stoppage

import (
	"testing"

	"gamed/internal/envelope/envelopetest"
)

func TestFormats(t *testing.T) {
	envelopetest.Golden(t, &Probe{}, &Probed{}, &EndedSocket{}, &Record{}, &countdownRecord{}, &CutOff{}, &Barrier{}, &BarrierPassed{})
}
