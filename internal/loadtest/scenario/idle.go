package scenario

import (
	"context"

	"gamed/client"
	"gamed/internal/loadtest/command"
	"gamed/loadtest"
)

// Idle lets players log in and stay silent: only heartbeats keep their connections open. At the end all must still have their sessions. Use
// it to see what a connected player costs, in the nodes' memory.
func Idle() command.Scenario {
	return command.ScenarioOf(loadtest.Scenario{
		Name: "idle", Help: "Idle connected players: all must keep their sessions", Players: 5000, Stages: "30s:0",
		Play: func(ctx context.Context, p *loadtest.Player) error { return p.Login(ctx, client.Options{}) },
	})
}
