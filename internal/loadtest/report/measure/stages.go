package measure

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"

	"gamed/internal/config"
)

// Stage is a phase of a load test. The rate changes linearly from From to To.
type Stage struct {
	For      time.Duration
	From, To float64 // calls per second
}

// Stages are the phases of a load test, one after the other.
type Stages []Stage

// maxRate protects the generator's memory from a typo.
const maxRate = 10_000_000

// ParseStages reads a list of DURATION:RATE or DURATION:FROM-TO, for example "30s:0-5000, 2m:5000, 10s:20000".
func ParseStages(text string) (Stages, error) {
	var all Stages
	for item := range strings.SplitSeq(text, ",") {
		length, rates, _ := strings.Cut(strings.TrimSpace(item), ":")
		from, to, ramp := strings.Cut(rates, "-")
		if !ramp {
			to = from
		}
		d, err1 := config.ParseDuration(strings.TrimSpace(length))
		a, err2 := strconv.ParseFloat(strings.TrimSpace(from), 64)
		b, err3 := strconv.ParseFloat(strings.TrimSpace(to), 64)
		if errors.Join(err1, err2, err3) != nil || d <= 0 || !(a >= 0 && a <= maxRate && b >= 0 && b <= maxRate) {
			return nil, fmt.Errorf("stage %q: want DURATION:CALLS_PER_SECOND, such as 2m:5000, or a ramp such as 30s:0-5000", item)
		}
		all = append(all, Stage{For: d, From: a, To: b})
	}
	return all, nil
}

// Length is the duration of all stages.
func (s Stages) Length() (d time.Duration) {
	for _, g := range s {
		d += g.For
	}
	return d
}

// HasCalls reports whether a stage has a rate above 0.
func (s Stages) HasCalls() bool {
	return slices.ContainsFunc(s, func(g Stage) bool { return g.From > 0 || g.To > 0 })
}

// Scale multiplies all rates. Use it to give each of several processes its share of the calls.
func (s Stages) Scale(by float64) Stages {
	out := make(Stages, len(s))
	for i, g := range s {
		out[i] = Stage{For: g.For, From: g.From * by, To: g.To * by}
	}
	return out
}

// timeToReachCalls returns when callCount calls are due, counted from the start. It returns false when the stages have fewer calls.
func (s Stages) timeToReachCalls(callCount float64) (sinceStart time.Duration, ok bool) {
	var begin time.Duration
	for _, g := range s {
		seconds := g.For.Seconds()
		if calls := (g.From + g.To) / 2 * seconds; callCount > calls || calls == 0 {
			callCount -= calls
			begin += g.For
			continue
		}
		// After t seconds, From·t + grow·t² calls are due. This form of the solution also works without a ramp.
		grow := (g.To - g.From) / (2 * seconds)
		t := 2 * callCount / (g.From + math.Sqrt(max(g.From*g.From+4*grow*callCount, 0)))
		return begin + min(time.Duration(t*float64(time.Second)), g.For), true
	}
	return begin, false
}

// Schedule is the schedule of one player. The pauses between its calls are random (a Poisson process), so all players together make calls
// at the rate of the stages, in the same irregular way as people do.
type Schedule struct {
	stages  Stages
	begin   time.Time
	players float64 // total number of players
	random  *rand.Rand
	calls   float64 // calls of all players that are due before this player's next one

	pause time.Duration // mean pause after a reply; above 0, there are no stages
}

// PauseSchedule returns the schedule of a player who pauses after each reply. Such a player slows down together with the cluster. Use it to
// test correctness, not speed.
func PauseSchedule(mean time.Duration, random *rand.Rand) *Schedule {
	return &Schedule{pause: max(mean, 1), random: random}
}

// Schedule returns the schedule of one of several players. The same random source gives the same schedule.
func (s Stages) Schedule(begin time.Time, players int, random *rand.Rand) *Schedule {
	return &Schedule{stages: s, begin: begin, players: float64(players), random: random}
}

// nextDueTime returns when the player's next call is due. It returns false when the stages are over.
func (s *Schedule) nextDueTime() (due time.Time, ok bool) {
	if s.pause > 0 {
		return time.Now().Add(time.Duration(s.random.Int64N(int64(2 * s.pause)))), true
	}
	s.calls += s.random.ExpFloat64() * s.players
	d, ok := s.stages.timeToReachCalls(s.calls)
	return s.begin.Add(d), ok
}
