package measure

import (
	"fmt"
	"math"
	"math/rand/v2"
	"testing"
	"time"

	"gamed/internal/testkit/tier"
)

func TestParseStages(t *testing.T) {
	s, err := ParseStages("30s:0-5000, 2m:5000,10s:20000-0.5")
	if err != nil || fmt.Sprint(s) != "[{30s 0 5000} {2m0s 5000 5000} {10s 20000 0.5}]" || s.Length() != 160*time.Second {
		t.Errorf("ParseStages = %v, %v, want 3 stages of 160s in total", &s, err)
	}
	for _, wrong := range []string{"", "5000", "10s", "10s:", "10s:-5", "10s:5-", "0s:5", "-1s:5", "10s:NaN", "10s:1e300", "10s:5,"} {
		if s, err := ParseStages(wrong); err == nil {
			t.Errorf("ParseStages(%q) = %v, want an error", wrong, &s)
		}
	}
}

// The time at which the nth call is due follows from the rates of the stages.
func TestStages_TimeToReachCalls(t *testing.T) {
	s, err := ParseStages("10s:0-100, 5s:0, 10s:100, 10s:100-0")
	if err != nil {
		t.Fatal(err)
	}

	for _, c := range []struct {
		calls float64
		want  float64 // seconds
	}{{5, 1}, {125, 5}, {500, 10}, {600, 16}, {1500, 25}, {1500 + 375, 30}, {2000, 35}} {
		if d, ok := s.timeToReachCalls(c.calls); !ok || math.Abs(d.Seconds()-c.want) > 1e-6 {
			t.Errorf("timeToReachCalls(%v) = %v, %v, want %v s", c.calls, d, ok, c.want)
		}
	}

	if d, ok := s.timeToReachCalls(2001); ok {
		t.Errorf("timeToReachCalls(2001) = %v, true, want false", d)
	}
}

// TestSchedule_MatchesRate: the players' random schedules together must have the rate of the stages, and the same seed must repeat them.
func TestSchedule_MatchesRate(t *testing.T) {
	s := Stages{{10 * time.Second, 0, 1000}, {10 * time.Second, 1000, 1000}}
	begin := time.Unix(1000, 0)
	const players = 200
	var first, second int
	for i := range uint64(players) {
		turns := s.Schedule(begin, players, rand.New(rand.NewPCG(tier.Seed(t), i)))
		again := s.Schedule(begin, players, rand.New(rand.NewPCG(tier.Seed(t), i)))
		for {
			due, ok := turns.nextDueTime()
			if same, _ := again.nextDueTime(); !same.Equal(due) {
				t.Fatal("two schedules with the same seed differ")
			}
			if !ok {
				break
			}
			if due.Sub(begin) < 10*time.Second {
				first++
			} else {
				second++
			}
		}
	}

	if math.Abs(float64(first-5000)) > 350 || math.Abs(float64(second-10000)) > 500 { // five standard deviations
		t.Errorf("calls per stage = %d and %d, want about 5000 and 10000", first, second)
	}
}
