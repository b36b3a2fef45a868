package scenario

import (
	"bytes"
	"context"
	"strings"

	"gamed/client"
	"gamed/internal/loadtest/command"
	"gamed/internal/loadtest/report"
	"gamed/loadtest"
	"gamed/protocol/payload"
)

// Echo sends calls of the size --payload. The game echo replies with the same bytes.
func Echo() command.Scenario {
	return command.Scenario{
		Name: "echo", Short: "Calls of a chosen size: the plain round trip through the cluster", Players: 200, Stages: "15s:2000",
		Play: func(ctx context.Context, s Site) (*report.Report, error) {
			sent := payload.Encode(map[string]string{"data": strings.Repeat("x", max(s.Load.Payload, 16))})
			play := func(ctx context.Context, p *loadtest.Player) error { return playEcho(ctx, p, sent) }
			return loadtest.Scenario{Name: "echo", Play: play}.Run(ctx, s)
		},
	}
}

func playEcho(ctx context.Context, p *loadtest.Player, sent client.Payload) error {
	if err := p.Login(ctx, client.Options{}); err != nil {
		return err
	}
	for turn := range p.Turns(ctx) {
		if got, err := p.Call(turn, "echo:", "say", sent); err == nil {
			p.Check("same bytes", bytes.Equal(got, sent), "sent %d bytes, got a different payload of %d bytes", len(sent), len(got))
		}
	}
	return nil
}
