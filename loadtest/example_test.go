package loadtest_test

import (
	"context"

	"gamed"
	"gamed/client"
	"gamed/game"
	"gamed/games/bank"
	"gamed/loadtest"
	"gamed/loadtest/loadcmd"
)

// A server whose command "load deposits" checks that each deposit counts once.
func ExampleScenario() { //nolint:testableexamples // it ends the process
	play := func(ctx context.Context, p *loadtest.Player) error {
		if err := p.Login(ctx, client.Options{}); err != nil {
			return err
		}

		var want struct{ Balance int }
		for turn := range p.Turns(ctx) {
			if _, err := p.Call(turn, "bank:", "deposit", map[string]int{"amount": 1}); err != nil {
				return err
			}
			want.Balance++
		}
		return p.Verify(ctx, "bank:", "balance", nil, want)
	}

	deposits := loadtest.Scenario{Name: "deposits", Play: play, Players: 100, Stages: "30s:500"}
	gamed.MainWith(gamed.Options{Games: []game.Game{bank.Game()}, Extensions: []gamed.Extension{loadcmd.New(deposits)}})
}
