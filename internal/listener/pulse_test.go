package listener

import (
	"io"
	"testing"
	"time"

	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
	"gamed/protocol"
)

// slowLogin is a handler that leaves WELCOME to the test.
type slowLogin struct {
	*echo
	hellos chan *Conn
}

func (h slowLogin) Hello(c *Conn, _ protocol.Hello) { h.hellos <- c }

func (p *peer) expectPulse(wantMS int64) {
	p.t.Helper()
	body := p.frame()
	if withinMS, ok := protocol.ParsePulse(body); !ok || withinMS != wantMS {
		p.t.Fatalf("frame = % x, want PULSE %d", body, wantMS)
	}
}

func TestHeartbeat_SentOnlyWhenIdle(t *testing.T) {
	firstTransportOnly(t)
	plainOnly(t)
	t.Parallel()
	h := slowLogin{newEcho(), make(chan *Conn, 1)}
	p := dial(t, start(t, h, nil))
	p.send(protocol.AppendHello(nil, protocol.Hello{V: 1, Name: "ann", HasName: true, WantsPulse: true}))
	c := <-h.hellos
	clock := c.srv.clock
	clock.advance(loginPulseDelay + tick)
	p.expectPulse(0) // WELCOME is late
	for range 4 {    // the client must go on waiting
		sent := value(t, c.srv.metrics.pulses)
		for waited := time.Duration(0); waited < pulseInterval && value(t, c.srv.metrics.pulses) == sent; waited += tick {
			clock.advance(tick)
		}
		p.expectPulse(0)
	}

	c.Welcome(welcomeFrame("ann"))
	p.frame()
	c.SetInPlay(true)
	p.expectPulse(4000)

	clock.advance(time.Second) // the silence before the reply, which must not count
	p.send(call(1, "x"))
	p.expectReply(1, "x")

	const spread = (pulseSpreadTicks + 1) * tick
	before := value(t, c.srv.metrics.pulses)
	clock.advance(pulseInterval - spread)
	if value(t, c.srv.metrics.pulses) != before {
		t.Errorf("PULSE came within %v of a reply", pulseInterval-spread)
	}
	clock.advance(spread)
	p.expectPulse(4000)

	c.SetInPlay(false)
	clock.advance(pulseInterval)
	p.expectPulse(0)
	if next := c.sendPulseIfDue(); next != 0 {
		t.Error("another PULSE is scheduled for a player who is not in play")
	}
}

func TestHeartbeat_RequiresOptIn(t *testing.T) {
	h := newEcho()
	p := dial(t, start(t, h, nil))
	p.hello("ann")
	h.only(t).SetInPlay(true)
	p.send(call(1, "x"))
	p.expectReply(1, "x")
}

// BenchmarkPulse measures what the clock does for one PULSE, with the kernel's delivery on loopback.
func BenchmarkPulse(b *testing.B) {
	h := newEcho()
	s := start(b, h, nil)
	p := dial(b, s)
	p.send(protocol.AppendHello(nil, protocol.Hello{V: 1, Name: "ann", HasName: true, WantsPulse: true}))
	p.frame()
	c := h.only(b)
	c.SetInPlay(true)
	go func() { _, _ = io.Copy(io.Discard, p.r) }() // until the end of the benchmark closes the connection

	b.ReportAllocs()
	for b.Loop() {
		c.mu.Lock()
		c.pulse.writtenTick -= uint16(pulseInterval / tick)
		c.mu.Unlock()
		s.enforceDeadlines(c, s.clock.now())
	}
}

func TestHeartbeat_SlowsUnderOverload(t *testing.T) {
	firstTransportOnly(t)
	plainOnly(t)
	t.Parallel()
	h := slowLogin{newEcho(), make(chan *Conn, 1)}
	p := dial(t, start(t, h, nil))
	p.send(protocol.AppendHello(nil, protocol.Hello{V: 1, Name: "ann", HasName: true, WantsPulse: true}))
	c := <-h.hellos
	clock := c.srv.clock
	clock.advance(loginPulseDelay + tick)
	p.expectPulse(0)

	c.Welcome(welcomeFrame("ann"))
	p.frame()
	c.SetInPlay(true)
	p.expectPulse(4000)

	clock.overload.until.Store(clock.now() + int64(time.Hour))
	next := c.sendPulseIfDue() // the announced interval has not expired, but the client must learn the new one before it does
	p.expectPulse(14000)
	if margin := overloadedPulsePromise - time.Duration(next-clock.now()); margin < 5*time.Second {
		t.Errorf("the next PULSE is scheduled %v before it is overdue, want at least 5s", margin)
	}

	clock.overload.until.Store(0)
	c.sendPulseIfDue()
	p.expectPulse(4000)
}

func TestOverload_DetectedBeforeHeartbeatsAreLate(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name                      string
		promised                  int64
		due, ticks                int
		late, gap                 time.Duration
		isOverloaded, pausesInput bool
	}{
		{name: "a busy node with few heartbeats due", promised: 14_000, due: 1, late: 4 * tick, ticks: 3, isOverloaded: true},
		{name: "one short pause", promised: 14_000, due: 1, late: 4 * tick, ticks: 1},
		{name: "rare pauses", promised: 14_000, due: 1, late: 4 * tick, ticks: 9, gap: 2 * maxLateTickGap},
		{name: "many late heartbeats", promised: 1000, due: minLateCrowd, late: time.Second, ticks: 1, isOverloaded: true, pausesInput: true},
		{name: "a punctual node", promised: 100_000, due: minLateCrowd, late: 2 * tick, ticks: 9},
		{name: "an audience that is served in time", promised: 3000, due: minLateCrowd, late: maxLateness, ticks: 9},
		{name: "a small node that was paused", promised: 999, due: 999, late: time.Minute, ticks: 9},
	} {
		t.Run(c.name, func(t *testing.T) {
			tier.InFakeTime(t, func(t *testing.T) {
				w := newTimerWheel()
				w.overload.promised.Store(c.promised)
				var isOverloaded, pausesInput bool
				for range c.ticks {
					time.Sleep(c.gap)
					w.checkConns(make([]*Conn, c.due), w.now()-int64(c.late), func(*Conn, int64) int64 {
						isOverloaded = w.overload.isOverloaded(w.now())
						pausesInput = w.caughtUp.Load() != nil
						return 0
					})
					w.waitWhileLate()
				}

				if isOverloaded != c.isOverloaded || pausesInput != c.pausesInput {
					t.Errorf("isOverloaded = %v, input paused = %v; want %v, %v", isOverloaded, pausesInput, c.isOverloaded, c.pausesInput)
				}
				if w.overload.isOverloaded(w.now() + int64(overloadMemory)) {
					t.Errorf("isOverloaded = true after %v, want false", overloadMemory)
				}
			})
		})
	}
}

func TestOverload_CountsOnlyClientsWithHeartbeats(t *testing.T) {
	h := newEcho()
	p := dial(t, start(t, h, nil))
	p.send(protocol.AppendHello(nil, protocol.Hello{V: 1, Name: "ann", HasName: true, WantsPulse: true}))
	p.frame()
	c := h.only(t)
	promised := &c.srv.clock.overload.promised

	for _, isInPlay := range []bool{true, true, false, true} {
		c.SetInPlay(isInPlay)
		c.srv.clock.advance(pulseInterval)
		if got := promised.Load(); got > 1 || (got == 1) != isInPlay {
			t.Fatalf("after SetInPlay(%v), %d connections are counted", isInPlay, got)
		}
	}

	c.abort(ReasonReset)
	testkit.Await(t, "the closed connection is not counted", func() bool { return promised.Load() == 0 })
}
