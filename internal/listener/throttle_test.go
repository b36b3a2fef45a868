package listener

import (
	"bytes"
	"testing"
	"time"

	"gamed/internal/testkit"
)

// Reads are throttled for a client that sends many useless frames. That must not extend its deadlines.
func TestThrottle_DoesNotExtendDeadlines(t *testing.T) {
	t.Parallel()
	s := start(t, newEcho(), func(o *Options) {
		o.Rate = 50
		o.Burst = 3
	})

	p := dial(t, s)
	c := awaitConn(t, s)
	p.sendAndAwaitRead(s, []byte("ping\n"))

	timeout := typingTimeout
	if underTest != nil {
		timeout = s.opt.HelloTimeout
	}
	for range timeout/time.Second - 1 {
		s.clock.advance(time.Second)
		p.send(bytes.Repeat([]byte("\n"), 2*maxWastedFrames))
		testkit.Await(t, "reading is paused", func() bool { return c.readerWakeupAt.Load() > s.clock.now() })
	}
	expectTimeout(t, c, time.Second)
}
