package actor

import (
	"bytes"
	"math"
	"testing"
	"time"

	"pgregory.net/rapid"

	"gamed/internal/testkit/tier"
	"gamed/internal/wire"
)

type timerKey struct{ scope, name string }

func TestTimersModel(t *testing.T) {
	tier.SeedRapid(t)
	rapid.Check(t, func(t *rapid.T) {
		var timers Timers
		model := map[timerKey]time.Time{}
		now := time.Unix(1000, 0)
		name := rapid.SampledFrom([]string{"", "a", "b", "c"})
		t.Repeat(map[string]func(*rapid.T){
			"set": func(t *rapid.T) {
				k := timerKey{name.Draw(t, "scope"), name.Draw(t, "name")}
				model[k] = now.Add(time.Duration(rapid.IntRange(-5, 20).Draw(t, "in")) * time.Second)
				timers.Set(k.scope, k.name, model[k])
			},
			"cancel": func(t *rapid.T) {
				k := timerKey{name.Draw(t, "scope"), name.Draw(t, "name")}
				delete(model, k)
				timers.Cancel(k.scope, k.name)
			},
			"due": func(t *rapid.T) {
				now = now.Add(time.Duration(rapid.IntRange(0, 5).Draw(t, "later")) * time.Second)
				var last time.Time
				for {
					got, ok := timers.PopDue(now)
					if !ok {
						break
					}
					k := timerKey{got.Scope, got.Name}
					if at, set := model[k]; !set || !at.Equal(got.At) || at.After(now) || at.Before(last) {
						t.Fatalf("PopDue = %v at %v after %v, want due timers in order (model: %v, set %v)", got, now, last, at, set)
					}
					last = got.At
					delete(model, k)
				}

				for k, at := range model {
					if !at.After(now) {
						t.Fatalf("PopDue did not return %v, which was due at %v", k, at)
					}
				}
			},
			"": func(t *rapid.T) {
				if timers.Len() != len(model) {
					t.Fatalf("Len = %d, want %d", timers.Len(), len(model))
				}

				next, ok := timers.Next()
				if ok != (len(model) > 0) {
					t.Fatalf("Next: ok = %v, want %v", ok, !ok)
				}

				scopes := map[string]bool{}
				for k, at := range model {
					scopes[k.scope] = true
					if at.Before(next) {
						t.Fatalf("Next = %v, want no later than timer %v at %v", next, k, at)
					}
				}

				for _, s := range []string{"", "a", "b", "c"} {
					if timers.InScope(s) != scopes[s] {
						t.Fatalf("InScope(%q) = %v, want %v", s, !scopes[s], scopes[s])
					}
				}
			},
		})
	})
}

// A timer that moves to another node may be late by less than a millisecond, and never early.
func TestTimers_RoundTrip(t *testing.T) {
	tier.SeedRapid(t)
	rapid.Check(t, func(t *rapid.T) {
		now := time.Unix(1_700_000_000, rapid.Int64Range(0, 1e9-1).Draw(t, "ns"))
		var timers Timers
		for range rapid.IntRange(0, 20).Draw(t, "n") {
			in := time.Duration(rapid.Int64Range(-int64(time.Hour), int64(24*time.Hour)).Draw(t, "in"))
			timers.Set(rapid.String().Draw(t, "scope"), rapid.String().Draw(t, "name"), now.Add(in))
		}

		got := ParseTimers(timers.Append(nil, nil), now, nil)
		if got.Len() != timers.Len() {
			t.Fatalf("Len after a round trip = %d, want %d", got.Len(), timers.Len())
		}

		for i, want := range timers.list {
			g := got.list[i]
			if late := g.At.Sub(want.At); g.Scope != want.Scope || g.Name != want.Name || late < 0 || late >= time.Millisecond {
				t.Fatalf("round trip of %v = %v, %v late; want the same timer, 0 to 1 ms late", want, g, late)
			}
		}
	})
}

func TestTimers_UseMonotonicClock(t *testing.T) {
	now := time.Now()
	var timers Timers
	timers.Set("", "a", now.Add(time.Hour))
	at, ok := new(ParseTimers(timers.Append(nil, nil), now, nil)).Next()
	if !ok || at.Sub(now) < time.Hour || at.Sub(now) > time.Hour+time.Millisecond {
		t.Fatalf("the parsed timer is due in %v, want 1h", at.Sub(now))
	}
	if at.String() == at.Round(0).String() { // Round drops the monotonic clock
		t.Fatal("the parsed timer has no monotonic reading, so a wall clock jump would move it")
	}
}

func TestTimers_ExtremeTimesStayOrdered(t *testing.T) {
	now := time.Unix(1_700_000_000, 0)
	b := wire.AppendInt(wire.AppendStr(wire.AppendStr(nil, ""), "far"), math.MaxInt64)
	b = wire.AppendInt(wire.AppendStr(wire.AppendStr(b, ""), "past"), math.MinInt64)
	timers := ParseTimers(b, now, nil)
	if got, ok := timers.PopDue(now); !ok || got.Name != "past" {
		t.Fatalf("PopDue = %v, %v; want the timer named past", got, ok)
	}
	if got, ok := timers.PopDue(now.Add(200 * 365 * 24 * time.Hour)); ok {
		t.Fatalf("PopDue after 200 years = %v, want none", got)
	}
}

func FuzzParseTimers(base *testing.F) {
	f := tier.NewFuzzer(base)
	now := time.Unix(1_700_000_000, 0)
	var timers Timers
	timers.Set("trivia:friday", "close", now.Add(time.Second))
	timers.Set("", "x", now.Add(-time.Second))
	f.Add(timers.Append(nil, nil))
	f.Add([]byte{0xdd, 0xff, 0xff, 0xff, 0xff})

	f.Fuzz(func(t *testing.T, b []byte) {
		first := ParseTimers(b, now, nil)
		again := ParseTimers(first.Append(nil, nil), now, nil)
		if again.Len() != first.Len() {
			t.Fatalf("%d timers, %d after a round trip; want equal counts", first.Len(), again.Len())
		}
		if wire := first.Append(nil, nil); !bytes.Equal(wire, again.Append(nil, nil)) {
			t.Fatalf("round trip of %x = %x, want it unchanged", wire, again.Append(nil, nil))
		}
		for range first.Len() {
			if _, ok := first.PopDue(now.Add(math.MaxInt64)); !ok {
				break
			}
		}
	})
}
