package scenario

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"gamed/client"
	"gamed/games/duel"
	"gamed/internal/part"
	"gamed/internal/wait"
	"gamed/loadtest/check"
	"gamed/loadtest/report"
	"gamed/loadtest/report/measure"
)

// Duel lets players find matches and run around. Each move must count once, nobody may see an enemy, and every match must still tick at the
// end.
func Duel() Scenario {
	return Scenario{
		Name: "duel", Short: "Matches of ten at 20 ticks a second: the time from a tick to the players", Players: 200, Stages: "15s:400",
		Play: func(ctx context.Context, s Site) (*report.Report, error) {
			duels := &duelScenario{fighters: make([]fighter, max(s.Players, 0)), delays: measure.NewHistogram(), isLocal: s.Nodes != nil}
			r, err := Crowd(ctx, "duel", s, Moves{
				Enter: duels.findAndJoinMatch,
				Turn:  duels.sendRandomMove,
				Push:  duels.handleTickPush,
				After: duels.checkMatchesStillTick,
			})
			if err == nil {
				r.Ticks = new(duels.delays.Latency())
			}
			return r, err
		},
	}
}

type duelScenario struct {
	fighters  []fighter
	teams     sync.Map // player → topic and team
	delays    *measure.Histogram
	isLocal   bool // the nodes have this machine's clock, which is more exact than a client's estimate
	isPlaying atomic.Bool
}

type fighter struct {
	topic             string
	moves, unanswered int64 // acknowledged, and without an answer since then
	ticks             atomic.Int64
}

func (s *duelScenario) findAndJoinMatch(ctx context.Context, v *VirtualPlayer) error {
	var found struct{ Topic, Team string }
	if err := callAndDecode(ctx, v, duel.Lobby, "find", nil, &found); err != nil {
		return err
	}

	s.fighters[v.Number].topic = found.Topic
	view, err := v.Join(ctx, found.Topic)
	if err == nil {
		err = view.Decode(&found)
		s.teams.Store(v.Name, found)
	}
	return err
}

func (s *duelScenario) sendRandomMove(ctx context.Context, v *VirtualPlayer) error {
	s.isPlaying.Store(true)
	f := &s.fighters[v.Number]
	var got struct{ Moves int64 }
	if err := callAndDecode(ctx, v, f.topic, "move", part.NewMap().Int("dx", v.Random.Int64N(3)-1).Int("dy", v.Random.Int64N(3)-1),
		&got); err != nil {
		if code, ok := client.CodeOf(err); ok && !report.IsError(string(code)) {
			v.ReportViolation(check.CallRefused, "move: %v", err)
		}
		f.unanswered++
		return err
	}

	if got.Moves <= f.moves || got.Moves > f.moves+f.unanswered+1 {
		v.ReportViolation(check.ReplyWrong, "move %d was counted as %d", f.moves+1, got.Moves)
	}

	f.moves = got.Moves
	f.unanswered = 0
	return nil
}

func (s *duelScenario) handleTickPush(v *VirtualPlayer, p client.Push) {
	if p.Event != "tick" {
		return
	}

	if fields := p.Payload.Fields(); s.isPlaying.Load() {
		now := time.Now()
		if !s.isLocal {
			now = v.ServerTime()
		}
		s.delays.Add(now.Sub(time.UnixMicro(fields.Int("at_us"))))
	}

	if s.fighters[v.Number].ticks.Add(1)%10 != 0 { // decoding all would make the generator the bottleneck
		return
	}

	var tick duel.Tick
	if err := p.Payload.Decode(&tick); err != nil {
		v.ReportViolation(check.EventWrong, "tick: %v", err)
	}

	mine, hasTeam := s.teams.Load(v.Name)
	for _, mate := range tick.Mates {
		if team, ok := s.teams.Load(mate.Name); ok && hasTeam && team != mine {
			v.ReportViolation(check.EventWrong, "is in %v and sees %s of %v", mine, mate.Name, team)
		}
	}
}

func (s *duelScenario) checkMatchesStillTick(ctx context.Context, all []*VirtualPlayer) {
	s.isPlaying.Store(false)
	for i := range s.fighters {
		s.fighters[i].ticks.Store(0)
	}
	end := time.Now().Add(finalCheckTimeout)
	for _, v := range all {
		if f := &s.fighters[v.Number]; !wait.Within(ctx, time.Until(end), func() bool { return f.ticks.Load() > 1 }) {
			v.ReportViolation(check.Stalled, "gets no ticks of %s any more", f.topic)
		}
	}
}

// finalCheckTimeout is how long the end of a scenario waits for what is still on its way.
const finalCheckTimeout = 20 * time.Second

func callAndDecode(ctx context.Context, v *VirtualPlayer, topic, event string, payload, answer any) error {
	p, err := v.Call(ctx, topic, event, payload)
	if err != nil {
		return err
	}
	return p.Decode(answer)
}
