package scenario

import (
	"context"

	"gamed/client"
	"gamed/internal/loadtest/command"
	"gamed/loadtest"
)

// ConnectStorm lets players log in at the rate of --stages. When all are in, all connections break at the same moment, and everybody
// resumes. This happens to a real cluster when a network in front of it fails for a moment.
func ConnectStorm() command.Scenario {
	return command.ScenarioOf(loadtest.Scenario{
		Name: "connect-storm", Help: "Logins at a fixed rate, then all connections break at once and everybody resumes",
		Players: 2000, Stages: "5s:500", MeasuresArrivals: true, Play: playStorm,
	})
}

func playStorm(ctx context.Context, p *loadtest.Player) error {
	dialer := &playerDialer{connect: p.Dial}
	if err := p.Login(ctx, client.Options{Dialer: dialer.dial}); err != nil {
		return err
	}
	for range p.Turns(ctx) { // it has no turns, and ends when all players are in
	}
	dialer.breakConnection(disconnectClose)
	return nil
}
