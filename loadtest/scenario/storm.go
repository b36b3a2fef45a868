package scenario

import (
	"context"

	"gamed/loadtest/report"
)

// ConnectStorm lets players log in at the rate of --stages. When all are in, all connections break at the same moment, and everybody
// resumes. This happens to a real cluster when a network in front of it fails for a moment.
func ConnectStorm() Scenario {
	return Scenario{
		Name: "connect-storm", Short: "Logins at a fixed rate, then all connections break at once and everybody resumes",
		Players: 2000, Stages: "5s:500",
		Play: func(ctx context.Context, s Site) (*report.Report, error) {
			return Crowd(ctx, "connect-storm", s, Moves{
				Arrive: true,
				After: func(_ context.Context, all []*VirtualPlayer) {
					for _, v := range all {
						v.BreakConnection()
					}
				},
			})
		},
	}
}
