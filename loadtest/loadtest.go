// Package loadtest is the API for writing load tests. A scenario is one function that describes what one player does:
//
//	func play(ctx context.Context, p *loadtest.Player) error {
//		if err := p.Login(ctx, client.Options{}); err != nil {
//			return err
//		}
//		var want struct{ Balance int }
//		for turn := range p.Turns(ctx) {
//			if _, err := p.Call(turn, "bank:", "deposit", map[string]int{"amount": 1}); err != nil {
//				return err
//			}
//			want.Balance++
//		}
//		return p.Verify(ctx, "bank:", "balance", nil, want)
//	}
//
// Pass it to [gamed/loadtest/loadcmd.New], which gives your server a load command. That starts nodes or finds a running cluster, runs the
// function once for each player, injects the faults, and writes the report. See docs/guides/load-test.md.
//
// # Three phases
//
// The code before the loop is the setup. The stages and the faults begin when all players have reached their loops. The loop ends for all
// players together: when the stages are over, the cluster has recovered from the faults, and everybody has finished the last turn. So the
// checks after the loop see an idle cluster.
//
// # What fails a run
//
// A scenario cannot hide a failure by ignoring an error. Each of these results in exit code 1:
//
//   - A call or cast is rejected with a code that the scenario has not allowed for it.
//   - A login, call or cast fails because of the cluster, after the client's own retries. --max-errors tolerates a share of these.
//   - [Player.Check] or [Player.Verify] fails, or the function returns an error or panics.
//   - A numbered push, such as a broadcast, is missing before a later one, or comes twice or out of order. The verdict only counts these if
//     the player has joined a topic twice, or if --fault has a network partition or kills all copies of some state.
//   - At the end a player is no longer served, or has lost its session.
//   - There are no samples: the players take turns, but make no call and check nothing. --max-p99 always needs calls during the stages.
package loadtest

import (
	"context"
	"flag"
)

// Scenario is one load test of a game. Only Name and Play are required.
type Scenario struct {
	// Name chooses the scenario, as in "mygame load NAME". Without a name the command plays the first one.
	Name string
	// Help is one line for --help.
	Help string

	// Play is what one player does. Each player runs it on a goroutine of its own, so keep a player's state in local variables.
	//
	// A large test runs in several processes. Other variables are then shared only by the players of one process.
	//
	// The setup may take two minutes, the last turn one minute, and the checks after it another one. After that, ctx is cancelled.
	Play func(ctx context.Context, p *Player) error

	// Players is the default of --players; 0: 200.
	Players int
	// Stages is the default of --stages: turns per second of all players together, such as "30s:0-5000, 2m:5000".
	// "": 20 s, in which each player has one turn a second.
	Stages string
	// Flags adds custom flags to the command, if it is not nil. They are parsed in each process before Play runs.
	Flags func(*flag.FlagSet)

	// MeasuresArrivals makes the stages count players who arrive, not turns. Each Play begins when its player is due, its login counts as
	// a call, and its loop has no turns.
	MeasuresArrivals bool
	// MayLoseSessions lets a player finish in a different session from the one that its last Login began. That happens when a fault
	// outlasts the session timeout, or takes down all nodes that hold the session. Pushes may be lost with a session, so the verdict only
	// counts those that are missing.
	MayLoseSessions bool
}
