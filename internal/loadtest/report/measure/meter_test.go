package measure

import (
	"encoding/json"
	"math/rand/v2"
	"reflect"
	"testing"
	"time"

	"gamed/internal/testkit/tier"
)

// The meter avoids coordinated omission. When a server stalls for two seconds, every call that was due meanwhile must record
// the latency that a player would have seen, not only the call in flight.
func TestMeter_StallCountsPerCall(t *testing.T) {
	tier.InFakeTime(t, func(t *testing.T) {
		m := NewMeter(nil)
		stop := m.Start()
		begin := time.Now()
		p := m.NewPlayer()
		schedule := Stages{{10 * time.Second, 100, 100}}.Schedule(begin, 1, rand.New(rand.NewPCG(tier.Seed(t), 1)))
		for {
			due, ok := p.Next(t.Context(), nil, schedule)
			if !ok {
				break
			}
			if stall := 4*time.Second - time.Since(begin); stall > 0 && stall < 2*time.Second {
				time.Sleep(stall)
			}
			p.Done(due, "ok", "a")
		}

		stop()
		took := m.Timeline().Sum().Took.Histogram().Latency()
		if slow := m.Timeline().Sum().Took.Histogram().Take().Over(time.Second).Histogram().Latency().Count; took.Count < 900 ||
			slow < 70 || took.P99 < 1500 || took.P50 > 1 {
			t.Errorf("latency = %v with %d calls over 1s, want at least 70 such calls of 900 or more, p99 >= 1500 ms and p50 <= 1 ms",
				took, slow)
		}
	})
}

func TestMeter_CountsBacklogAsUnsent(t *testing.T) {
	tier.InFakeTime(t, func(t *testing.T) {
		m := NewMeter(nil)
		end := m.Start()
		p := m.NewPlayer()
		schedule := Stages{{time.Minute, 10, 10}}.Schedule(time.Now(), 1, rand.New(rand.NewPCG(tier.Seed(t), 1)))
		due, _ := p.Next(t.Context(), nil, schedule)
		time.Sleep(21 * time.Second) // the first call waits this long for its reply
		p.Done(due, "ok", "a")
		stop := make(chan struct{})
		close(stop)
		if _, ok := p.Next(t.Context(), stop, schedule); ok {
			t.Error("Next = true after stop was closed, want false")
		}
		end()
		if n := m.Timeline().Sum().Codes[Unsent]; n < 150 || n > 250 {
			t.Errorf("%d calls were not sent, want about 200", n)
		}
		if took := m.Timeline().Sum().Took.Histogram().Latency(); took.Count < 150 || took.P50 < 5000 {
			t.Errorf("latency = %v of %d calls, want the waits of the unsent calls, 1 to 21 s", took, took.Count)
		}
	})
}

func TestMeter_RecordsWaitsAfterFaults(t *testing.T) {
	tier.InFakeTime(t, func(t *testing.T) {
		m := NewMeter(nil)
		defer m.Start()()

		p := m.NewPlayer()
		other := m.NewPlayer()
		before := time.Now()
		time.Sleep(time.Second)
		m.RecordFault("stop a")
		time.Sleep(2 * time.Second)
		m.RecordFault("continue a")
		time.Sleep(100 * time.Millisecond)
		p.Done(before, "ok", "a")
		other.Done(time.Now().Add(-5*time.Millisecond), "ok", "b")

		for i, want := range [][]float64{{2100}, {100, 5}} {
			got := m.FaultWaits()[i].Histogram().Latency()
			if got.Count != int64(len(want)) || got.Max < want[0] || got.Max > 1.02*want[0] {
				t.Errorf("waits after fault %d = %v, want %v ms", i, got, want)
			}
		}
	})
}

// Two nodes freeze together, and a later call fails. Its wait counts for the latency and for both faults, but not for an earlier one.
func TestMeter_FailedCallCountsWithItsWait(t *testing.T) {
	for _, code := range []string{"unknown", "unavailable", "too_late"} {
		tier.InFakeTime(t, func(t *testing.T) {
			m := NewMeter(nil)
			stop := m.Start()
			m.RecordFault("start c")
			time.Sleep(time.Second)
			m.RecordFault("stop a")
			time.Sleep(time.Millisecond)
			m.RecordFault("stop b")
			time.Sleep(time.Second)

			due := time.Now()
			time.Sleep(15 * time.Second)
			m.NewPlayer().Done(due, code, "")
			stop()

			waits := m.FaultWaits()
			if len(waits[0]) > 0 {
				t.Errorf("%s: waits after the first fault = %v, want none", code, waits[0])
			}
			for name, got := range map[string]Bins{"latency": m.Timeline().Sum().Took, "stop a": waits[1], "stop b": waits[2]} {
				if l := got.Histogram().Latency(); l.Count != 1 || l.Max < 15_000 {
					t.Errorf("%s: %s = %v, want one wait of 15 s", code, name, l)
				}
			}
		})
	}
}

// TestMeter_FaultInCorrectSecond: the meter is busy with second 0 until 2.5 s, so the fault comes before the end of second 1.
func TestMeter_FaultInCorrectSecond(t *testing.T) {
	tier.InFakeTime(t, func(t *testing.T) {
		m := NewMeter(func(s Second) {
			if s.At == 0 {
				time.Sleep(1500 * time.Millisecond)
			}
		})
		stop := m.Start()
		time.Sleep(2 * time.Second)
		m.RecordFault("kill a")
		time.Sleep(1200 * time.Millisecond)
		m.RecordFault("start a")
		stop()

		var got [][]string
		for _, s := range m.Timeline().Seconds {
			got = append(got, s.Faults)
		}
		if want := [][]string{nil, nil, {"kill a"}, {"start a"}}; !reflect.DeepEqual(got, want) {
			t.Errorf("faults by second: %q, want %q", got, want)
		}
	})
}

// The merged timelines of two processes must equal that of a single process, even after a JSON round trip.
func TestMerge(t *testing.T) {
	tier.InFakeTime(t, func(t *testing.T) {
		one := NewMeter(nil)
		both := [2]*Meter{NewMeter(nil), NewMeter(nil)}
		r := rand.New(rand.NewPCG(tier.Seed(t), 4))
		stops := []func(){one.Start(), both[0].Start(), both[1].Start()}
		time.Sleep(time.Millisecond / 2) // no call falls on the end of a second

		for i := range 3000 {
			time.Sleep(time.Millisecond)
			due := time.Now().Add(-time.Duration(r.ExpFloat64() * float64(20*time.Millisecond)))
			node := string(rune('a' + i%3))
			one.NewPlayer().Done(due, "ok", node)
			both[i%2].NewPlayer().Done(due, "ok", node)
		}

		for _, stop := range stops {
			stop()
		}

		var sum Timeline
		for _, m := range both {
			for _, s := range m.Timeline().Seconds {
				b, err := json.Marshal(s)
				if err != nil {
					t.Fatal(err)
				}
				var back Second
				if err := json.Unmarshal(b, &back); err != nil {
					t.Fatal(err)
				}
				sum.Add(back)
			}
		}

		want := one.Timeline()
		if !reflect.DeepEqual(sum.Sum().Took.Histogram().Percentiles(), want.Sum().Took.Histogram().Percentiles()) ||
			!reflect.DeepEqual(sum.Sum().Codes, want.Sum().Codes) || len(sum.Seconds) != len(want.Seconds) {
			t.Errorf("merged latency = %v over %d seconds, want %v over %d", sum.Sum().Took.Histogram().Latency(), len(sum.Seconds),
				want.Sum().Took.Histogram().Latency(), len(want.Seconds))
		}

		for i := range want.Seconds {
			if !reflect.DeepEqual(sum.Seconds[i].Nodes, want.Seconds[i].Nodes) {
				t.Errorf("second %d: calls by node = %v, want %v", i, sum.Seconds[i].Nodes, want.Seconds[i].Nodes)
			}
		}
	})
}
