package stoppage

import (
	"testing"

	"gamed/internal/envelope/envelopetest"
)

func TestFormats(t *testing.T) {
	envelopetest.Golden(t,
		envelopetest.Renamed{Was: "Probe", Format: &ClockProbe{}},
		envelopetest.Renamed{Was: "Probed", Format: &ClockReply{}},
		&EndedSocket{}, &Record{}, &countdownRecord{}, &ClosingTime{},
		envelopetest.Renamed{Was: "Barrier", Format: &CallBarrier{}},
		envelopetest.Renamed{Was: "BarrierPassed", Format: &CallBarrierPassed{}})
}
