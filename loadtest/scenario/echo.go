package scenario

import (
	"bytes"
	"context"

	"gamed/loadtest/check"
	"gamed/loadtest/report"
)

// Echo sends calls of the size --payload. The game echo answers with the same bytes. It is the scenario to copy for a game of your own.
func Echo() Scenario {
	return Scenario{
		Name: "echo", Short: "Calls of a chosen size: the pure way through the cluster", Players: 200, Stages: "15s:2000",
		Play: func(ctx context.Context, s Site) (*report.Report, error) {
			return Crowd(ctx, "echo", s, Moves{
				// Your game: join a room here.
				Enter: nil,
				// Your game: make one move, and compare the answer with what it must be.
				Turn: func(ctx context.Context, v *VirtualPlayer) error {
					sent := v.Payload(16)
					got, err := v.Call(ctx, "echo:", "say", sent)
					if err == nil && !bytes.Equal(got, sent) {
						v.ReportViolation(check.ReplyWrong, "sent %d bytes, got %d others", len(sent), len(got))
					}
					return err
				},
			})
		},
	}
}
