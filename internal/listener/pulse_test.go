package listener

import (
	"context"
	"io"
	"sync/atomic"
	"testing"
	"time"

	"gamed/internal/base/timing"
	"gamed/internal/testkit/tier"
	"gamed/internal/wire"
)

// slowLogin is a handler that leaves WELCOME to the test.
type slowLogin struct {
	*echo
	hellos chan *Conn
}

func (h slowLogin) Hello(c *Conn, _ wire.Hello) { h.hellos <- c }

func (p *peer) expectPulse(wantMS int64) {
	p.t.Helper()
	body := p.frame()
	if withinMS, ok := wire.ParsePulse(body); !ok || withinMS != wantMS {
		p.t.Fatalf("frame = % x, want PULSE %d", body, wantMS)
	}
}

func TestHeartbeat_SentWhileACallArrivesSlowly(t *testing.T) {
	firstTransportOnly(t)
	plainOnly(t)
	t.Parallel()
	s := start(t, newEcho(), nil)
	p := dial(t, s)
	p.send(wire.AppendHello(nil, wire.Hello{V: 1, Name: "ann", HasName: true, WantsPulse: true}))
	p.frame()

	frame := call(1, "a long call")
	p.sendAndAwaitRead(s, frame[:1]) // the server has set the frame's deadline when it reads the next byte
	for i := 1; i < 4; i++ {
		p.sendAndAwaitRead(s, frame[i:i+1])
		s.clock.advance(uploadPulseInterval + 2*tick)
		p.expectPulse(0)
	}
	p.send(frame[4:])
	p.expectReply(1, "a long call")
}

func TestHeartbeat_SentOnlyWhenIdle(t *testing.T) {
	firstTransportOnly(t)
	plainOnly(t)
	t.Parallel()
	h := slowLogin{newEcho(), make(chan *Conn, 1)}
	p := dial(t, start(t, h, nil))
	p.send(wire.AppendHello(nil, wire.Hello{V: 1, Name: "ann", HasName: true, WantsPulse: true}))
	c := <-h.hellos
	clock := c.srv.clock
	clock.advance(loginPulseDelay + tick)
	p.expectPulse(0) // WELCOME is late
	for range 4 {    // the client must go on waiting
		sent := value(t, c.srv.metrics.pulses)
		for waited := time.Duration(0); waited < timing.ClientHeartbeat && value(t, c.srv.metrics.pulses) == sent; waited += tick {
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
	clock.advance(timing.ClientHeartbeat - spread)
	if value(t, c.srv.metrics.pulses) != before {
		t.Errorf("PULSE came within %v of a reply", timing.ClientHeartbeat-spread)
	}
	clock.advance(spread)
	p.expectPulse(4000)

	c.SetInPlay(false)
	clock.advance(timing.ClientHeartbeat)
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
	p.send(wire.AppendHello(nil, wire.Hello{V: 1, Name: "ann", HasName: true, WantsPulse: true}))
	p.frame()
	c := h.only(b)
	c.SetInPlay(true)
	go func() { _, _ = io.Copy(io.Discard, p.r) }() // until the end of the benchmark closes the connection

	b.ReportAllocs()
	for b.Loop() {
		c.mu.Lock()
		c.pulse.writtenTick -= uint16(timing.ClientHeartbeat / tick)
		c.mu.Unlock()
		s.enforceDeadlines(c, s.clock.now())
	}
}

func TestHeartbeat_GoesBeforeInputWhenLate(t *testing.T) {
	for late, wantsPause := range map[time.Duration]bool{maxLateness: false, time.Second: true} {
		tier.InFakeTime(t, func(t *testing.T) {
			w := newTimerWheel()
			var checks atomic.Int64
			var isPaused atomic.Bool
			w.checkConns(make([]*Conn, 1000), w.now()-int64(late), func(*Conn, int64) int64 {
				checks.Add(1)
				isPaused.Store(w.caughtUp.Load() != nil)
				return 0
			})
			w.waitWhileLate()

			if checks.Load() != 1000 || isPaused.Load() != wantsPause {
				t.Errorf("%v late: %d checks, input paused = %v; want 1000, %v", late, checks.Load(), isPaused.Load(), wantsPause)
			}
		})
	}
}

// costlySocket is a fake socket whose writes take as much processor time as real ones.
type costlySocket struct {
	tape
	writtenAt time.Time
	silence   time.Duration // the longest
}

func (s *costlySocket) write(b []byte) (int, error) {
	began := time.Now()
	s.silence = max(s.silence, began.Sub(s.writtenAt))
	for s.writtenAt.Sub(began) < 10*time.Microsecond {
		s.writtenAt = time.Now()
	}
	return len(b), nil
}

// BenchmarkHeartbeats reports the longest silence among 200,000 players whose last frames all left at the same moment. Clients open another
// connection after 5.6 s.
func BenchmarkHeartbeats(b *testing.B) {
	firstTransportOnly(b)
	var longest time.Duration
	for b.Loop() {
		s, err := New(Options{Listener: noListener{}}, &mirror{})
		if err != nil {
			b.Fatal(err)
		}

		began := time.Now()
		sockets := make([]costlySocket, 200_000)
		for i := range sockets {
			sockets[i].writtenAt = began
			c := &Conn{id: uint64(i), srv: s, transport: &sockets[i], dialect: dialectBinary, pulse: pulseState{mode: pulseOn}}
			c.phase.Store(uint32(phaseLive))
			s.clock.scheduleCheck(c, c.nextPulseAt(0))
		}

		ctx, stop := context.WithTimeout(b.Context(), 3*timing.ClientHeartbeat)
		s.clock.run(ctx, s.enforceDeadlines)
		stop()
		for i := range sockets {
			longest = max(longest, sockets[i].silence, time.Since(sockets[i].writtenAt))
		}
	}
	b.ReportMetric(longest.Seconds(), "s-silence")
}
