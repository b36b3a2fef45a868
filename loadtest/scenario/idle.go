package scenario

import (
	"context"

	"gamed/loadtest/report"
)

// Idle lets players log in and stay silent: only heartbeats keep their connections open. At the end all must still have their sessions. Use
// it to see what a connected player costs, in the nodes' memory.
func Idle() Scenario {
	return Scenario{
		Name: "idle", Short: "Players who are connected and say nothing: all keep their sessions", Players: 5000, Stages: "30s:0",
		Play: func(ctx context.Context, s Site) (*report.Report, error) {
			return Crowd(ctx, "idle", s, Moves{})
		},
	}
}
