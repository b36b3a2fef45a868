package listener

import (
	"testing"

	"gamed/internal/base/budget"
	"gamed/internal/testkit"
	"gamed/internal/wire"
	"gamed/protocol"
)

// TestRateLimit_SurvivesReconnect: the rate belongs to the player. A client gets no more by using several connections, one after the
// other or at the same time.
func TestRateLimit_SurvivesReconnect(t *testing.T) {
	for name, closes := range map[string]bool{"one after the other": true, "side by side": false} {
		t.Run(name, func(t *testing.T) {
			s := start(t, newEcho(), func(o *Options) {
				o.Rate = 1
				o.Burst = 10
			})
			passed := 0
			var last *peer
			for range 6 {
				p := dial(t, s)
				p.hello("ann")
				if last != nil && !closes {
					_ = last.Close()
					testkit.Await(t, "the older connection is closed", func() bool { return s.Count() == 1 })
				}

				for ref := range uint64(10) {
					p.send(call(ref+1, "x"))
					if r, ok := wire.ParseReply(p.frame()); ok && r.Status == protocol.CodeOK {
						passed++
					}
				}

				last = p
				if closes {
					_ = p.Close()
					testkit.Await(t, "the connection is closed", func() bool { return s.Count() == 0 })
				}
			}

			if passed != 10 {
				t.Errorf("%d of 60 frames passed, want the burst of 10", passed)
			}

			other := dial(t, s)
			other.hello("bob")
			other.send(call(1, "x"))
			other.expectReply(1, "x")
		})
	}
}

// A player whose token bucket has refilled uses no memory.
func TestRateLimit_EvictsRefilledBuckets(t *testing.T) {
	t.Parallel()
	s := start(t, newEcho(), func(o *Options) {
		o.Rate = 100
		o.Burst = 100
	})
	for _, name := range []string{"a", "b", "c"} {
		p := dial(t, s)
		p.hello(name)
		p.send(call(1, "x"))
		p.expectReply(1, "x")
		_ = p.Close()
	}

	s.clock.advanceUntil(t, "all token buckets are evicted", func() bool {
		s.playerRateUsage.mu.Lock()
		defer s.playerRateUsage.mu.Unlock()
		s.playerRateUsage.evictExpired(s.clock.now())
		return len(s.playerRateUsage.buckets) == 0 && len(s.playerRateUsage.conns) == 0
	})
}

// Under memory pressure, the listener rejects new sessions first, then all logins. Connected players stay connected.
func TestShedding(t *testing.T) {
	t.Parallel()
	memory := budget.New(100 << 20)
	s := start(t, newEcho(), func(o *Options) { o.Memory = memory })
	in := dial(t, s)
	in.hello("ann")

	enter := func(session string) (welcome bool) {
		p := dial(t, s)
		p.send(wire.AppendHello(nil, wire.Hello{V: protocol.Version, Name: "bob", HasName: true, Session: session}))
		b := p.frame()
		if g, ok := wire.ParseGoaway(b); ok {
			if g.Code != protocol.CodeUnavailable || g.RetryMS < 2000 {
				t.Errorf("GOAWAY = %+v, want unavailable with RetryMS of at least 2000", g)
			}
			return false
		}
		return true
	}

	for _, tc := range []struct {
		usedMiB       uint64
		fresh, resume bool
	}{{84, true, true}, {85, false, true}, {95, false, false}, {10, true, true}} {
		memory.SetUsed(tc.usedMiB << 20)
		if got := enter(""); got != tc.fresh {
			t.Errorf("%d MiB used: new session admitted = %v, want %v", tc.usedMiB, got, tc.fresh)
		}
		if got := enter("some"); got != tc.resume {
			t.Errorf("%d MiB used: resume admitted = %v, want %v", tc.usedMiB, got, tc.resume)
		}
		in.send(call(1, "x"))
		in.expectReply(1, "x")
	}
	s.clock.advanceUntil(t, "three shed connections are counted", func() bool { return value(t, s.metrics.closed[ReasonShed]) == 3 })
}
