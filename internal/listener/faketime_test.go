package listener

import (
	"context"
	"iter"
	"sync/atomic"
	"testing"
	"time"

	"gamed/internal/testkit"
)

// fakeTime stands still until a test advances it. So no deadline expires because the machine is slow.
type fakeTime struct {
	server            *Server
	nanos             atomic.Int64
	tickDue, tickDone chan struct{}
}

func (f *fakeTime) elapsed() time.Duration { return time.Duration(f.nanos.Load()) }

func (f *fakeTime) ticks(ctx context.Context, _ func() time.Duration) iter.Seq[time.Time] {
	return func(yield func(time.Time) bool) {
		for more := true; more; {
			select {
			case <-ctx.Done():
				return
			case <-f.tickDue:
				more = yield(time.Time{})
				f.tickDone <- struct{}{}
			}
		}
	}
}

// newInFakeTime is New for a server whose clock stands still.
func newInFakeTime(o Options, h Handler) (*Server, error) {
	s, err := New(o, h)
	if err == nil {
		s.clock.source = &fakeTime{server: s, tickDue: make(chan struct{}), tickDone: make(chan struct{})}
	}
	return s, err
}

// skip moves the fake time forward without checking any deadline. The node's own work takes no fake time, so a connection that
// happens to be served just now gets no credit for it.
func (w *timerWheel) skip(d time.Duration) {
	fake := w.source.(*fakeTime)
	var held []*clientWait
	if fake.server != nil {
		fake.server.arrivals.mu.Lock()
		defer fake.server.arrivals.mu.Unlock()
		running, hasBacklog := fake.server.handshakes.usage()
		isSaturated := hasBacklog && running == fake.server.handshakes.slots
		for _, c := range fake.server.listConns() {
			if a := c.arrival.Load(); a != nil && (!isSaturated || !a.isQueued.Load()) {
				a.wait.mu.Lock()
				held = append(held, &a.wait)
			}
		}
	}

	fake.nanos.Add(int64(d))
	for _, wait := range held {
		wait.pausedAt += int64(d)
		wait.mu.Unlock()
	}
}

// advance moves the fake time of a running server forward, tick by tick. It returns when the due deadlines have been enforced.
func (w *timerWheel) advance(d time.Duration) {
	fake := w.source.(*fakeTime)
	for range d / tick {
		w.skip(tick)
		fake.tickDue <- struct{}{}
		<-fake.tickDone
	}
}

// advanceUntil lets the fake time run until a condition holds.
func (w *timerWheel) advanceUntil(t testing.TB, what string, isTrue func() bool) {
	t.Helper()
	testkit.Await(t, what, func() bool {
		w.advance(4 * tick)
		return isTrue()
	})
}

// awaitConn waits until the server has exactly one connection and has scheduled its first deadline.
func awaitConn(t testing.TB, s *Server) *Conn {
	t.Helper()
	testkit.Await(t, "one connection", func() bool { return s.Count() == 1 })
	c := s.listConns()[0]
	testkit.Await(t, "a scheduled deadline", func() bool {
		s.clock.mu.Lock()
		defer s.clock.mu.Unlock()
		return s.clock.slots[c.wheelSlot].contains(c)
	})
	return c
}

// expectTimeout advances the time, and checks that the server closes a connection after d, to within one tick.
func expectTimeout(t testing.TB, c *Conn, d time.Duration) {
	t.Helper()
	c.srv.clock.advance(d - tick)
	if c.isClosing() {
		t.Fatalf("the connection was closed before its timeout of %v", d)
	}

	c.srv.clock.advance(2 * tick)
	if !c.isClosing() {
		t.Fatalf("the connection is still open after its timeout of %v", d)
	}
}

// sendAndAwaitRead sends bytes, and waits until the server has read them. No other input may be in flight.
func (p *peer) sendAndAwaitRead(s *Server, b []byte) {
	p.t.Helper()
	want := value(p.t, s.metrics.bytesIn) + float64(len(b))
	p.send(b)
	testkit.Await(p.t, "the server has read the input", func() bool { return value(p.t, s.metrics.bytesIn) >= want })
}

// drip advances the time by d, and sends one byte after each second.
func (p *peer) drip(s *Server, d time.Duration) {
	p.t.Helper()
	for range d / time.Second {
		s.clock.advance(time.Second)
		p.sendAndAwaitRead(s, []byte("x"))
	}
}
