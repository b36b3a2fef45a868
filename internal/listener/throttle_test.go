package listener

import (
	"bytes"
	"testing"
	"time"
)

// A client that sends many wasted frames is sometimes not read for a moment. That must not extend its deadlines.
func TestStrainStopsNoClock(t *testing.T) {
	t.Parallel()
	s := start(t, newEcho(), func(o *Options) {
		o.HelloTimeout = roomy
		o.Rate = 50
		o.Burst = 3
	})

	p := dial(t, s)
	begun := time.Now()
	p.send([]byte("ping\n"))

	for {
		if _, err := p.Write(bytes.Repeat([]byte("\n"), 2*maxWastedFrames)); err != nil {
			break
		}
		if time.Since(begun) > patience {
			t.Fatal("blank lines keep a socket that does not say hello open")
		}
	}
}
