package scenario

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"gamed/client"
	"gamed/games/duel"
	"gamed/internal/base/wait"
	"gamed/internal/loadtest/check"
	"gamed/internal/loadtest/command"
	"gamed/internal/loadtest/report"
	"gamed/internal/part"
	"gamed/loadtest"
)

// Duel lets players find matches and run around. Each move must count once, nobody may see an enemy, and every match must still tick at the
// end.
func Duel() command.Scenario {
	return command.Scenario{
		Name: "duel", Short: "Matches of ten at 20 ticks a second: the time from a tick to the players", Players: 200, Stages: "15s:400",
		Play: func(ctx context.Context, s Site) (*report.Report, error) {
			duels := &duelScenario{isLocal: s.Nodes != nil}
			return loadtest.Scenario{Name: "duel", Play: duels.play}.Run(ctx, s)
		},
	}
}

// finalCheckTimeout is how long the end of a scenario waits for what is still in flight.
const finalCheckTimeout = 20 * time.Second

type duelScenario struct {
	teams     sync.Map // player → topic and team
	isLocal   bool     // the nodes have this machine's clock, which is more exact than a client's estimate
	isPlaying atomic.Bool
}

func (s *duelScenario) play(ctx context.Context, p *loadtest.Player) error {
	var ticks atomic.Int64
	if err := p.Login(ctx, client.Options{OnPush: func(push client.Push) { s.handleTickPush(p, push, &ticks) }}); err != nil {
		return err
	}

	topic, err := s.findAndJoinMatch(ctx, p)
	if err != nil {
		return err
	}

	var moves, unanswered int64 // moves acknowledged, and moves without a reply since the last acknowledgement
	for turn := range p.Turns(ctx) {
		s.isPlaying.Store(true)
		var got struct{ Moves int64 }
		direction := part.NewMap().Int("dx", p.Random.Int64N(3)-1).Int("dy", p.Random.Int64N(3)-1)
		if callAndDecode(turn, p, topic, "move", direction, &got) != nil {
			unanswered++
			continue
		}

		p.Check("moves count once", got.Moves > moves && got.Moves <= moves+unanswered+1, "move %d was counted as %d", moves+1, got.Moves)
		moves = got.Moves
		unanswered = 0
	}

	s.isPlaying.Store(false)
	ticks.Store(0)
	if !wait.Within(ctx, finalCheckTimeout, func() bool { return ticks.Load() > 1 }) {
		reportViolation(p, check.Stalled, "no longer receives ticks of %s", topic)
	}
	return nil
}

func (s *duelScenario) findAndJoinMatch(ctx context.Context, p *loadtest.Player) (topic string, err error) {
	var found struct{ Topic, Team string }
	if err := callAndDecode(ctx, p, duel.Lobby, "find", nil, &found); err != nil {
		return "", err
	}

	topic = found.Topic
	err = callAndDecode(ctx, p, topic, "join", nil, &found)
	s.teams.Store(p.Name, found)
	return topic, err
}

func (s *duelScenario) handleTickPush(p *loadtest.Player, push client.Push, ticks *atomic.Int64) {
	if push.Event != "tick" {
		return
	}

	if fields := push.Payload.Fields(); s.isPlaying.Load() {
		now := time.Now()
		if !s.isLocal {
			now = p.Client().ServerTime()
		}
		p.Observe("tick to player", now.Sub(time.UnixMicro(fields.Int("at_us"))))
	}

	if ticks.Add(1)%10 != 0 { // decoding every tick would make the generator the bottleneck
		return
	}

	var tick duel.Tick
	if err := push.Payload.Decode(&tick); err != nil {
		reportViolation(p, check.EventWrong, "tick: %v", err)
	}

	mine, hasTeam := s.teams.Load(p.Name)
	for _, mate := range tick.Mates {
		if team, ok := s.teams.Load(mate.Name); ok && hasTeam && team != mine {
			reportViolation(p, check.EventWrong, "is in team %v, but sees %s of team %v", mine, mate.Name, team)
		}
	}
}
