// Package scenario contains the scenarios of gamed load. They use package loadtest, like those of any other game: echo.go is the shortest.
// [PlayBank], [PlayChat] and [PlayRoam] also record what every player sent and received, for a checker of package check.
//
// Only [PlayShow] uses package crowd directly. A show has no turns: its questions set the time, and the players of all processes are
// checked together.
package scenario

import (
	"context"

	"gamed/internal/loadtest/check"
	"gamed/internal/loadtest/command"
	"gamed/internal/loadtest/crowd"
	"gamed/loadtest"
	"gamed/protocol"
)

// Site says on which cluster a scenario is played, and with which load.
type Site = crowd.Site

// All returns the scenarios in the order of the help.
func All() []command.Scenario {
	return []command.Scenario{Show(), Bank(), Chat(), Duel(), Odds(), Echo(), Surge(), ConnectStorm(), Idle(), SlowClients(), Churn()}
}

func reportViolation(p *loadtest.Player, kind check.Kind, format string, args ...any) {
	p.Fail(string(kind), format, args...)
}

func callAndDecode(ctx context.Context, p *loadtest.Player, topic, event string, payload, answer any, allowed ...protocol.Code) error {
	encoded, err := p.Call(ctx, topic, event, payload, allowed...)
	if err != nil {
		return err
	}
	if err := encoded.Decode(answer); err != nil {
		reportViolation(p, check.ReplyWrong, "%s %s: %v", topic, event, err)
		return err
	}
	return nil
}
