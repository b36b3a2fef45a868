package scenario

import (
	"context"

	"gamed/client"
	"gamed/game"
	"gamed/games/bank"
	"gamed/internal/loadtest/command"
	"gamed/internal/loadtest/report"
	"gamed/loadtest"
)

// Surge is an open-loop scenario: it sends deposits at the rate of the stages, however slowly the cluster responds. In other scenarios a
// player waits for each reply, so a slow cluster gets less load.
func Surge() command.Scenario {
	return command.Scenario{
		Name: "surge", Short: "Deposits that do not wait for replies: shows overload, and how fast the cluster recovers", Players: 1000,
		Stages: "5s:2000,8s:40000,15s:2000",
		Play: func(ctx context.Context, s Site) (*report.Report, error) {
			s.Role = bank.Role
			return loadtest.Scenario{Name: "surge", Play: playSurge}.Run(ctx, s)
		},
	}
}

func playSurge(ctx context.Context, p *loadtest.Player) error {
	if err := p.Login(ctx, client.Options{}); err != nil {
		return err
	}
	deposit := game.Encode(map[string]int{"amount": 1})
	for turn := range p.Turns(ctx) {
		p.Cast(turn, bank.Topic, "deposit", deposit)
	}
	return nil
}
