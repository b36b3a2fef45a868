// Package scenario contains the scenarios of gamed-load. Each lets a crowd of players act at a [Site], and returns a report.
//
// To load a game of your own, copy echo.go, change what the players do in their turns, and add it to [All]. A scenario says only what
// players do. The tool starts the nodes, decides when calls are due, measures them and writes the reports.
//
// [Crowd] plays moves that you write. [PlayShow], [PlayBank], [PlayChat] and [PlayRoam] record what every player sent and received, and
// give the record to a judge of package check.
//
// Each player needs a socket, and a process may open only so many. [Lead] and [Follow] spread a scenario over processes. Every wait has a
// deadline. A scenario that gets stuck ends at that deadline and reports it as a violation.
package scenario

import (
	"context"

	"github.com/spf13/pflag"

	"gamed/loadtest/report"
)

// Scenario is a command of gamed-load.
type Scenario struct {
	Name    string
	Short   string // one line of help
	Players int    // default of --players
	Stages  string // default of --stages; "": the scenario itself decides when players act

	Flags func(*pflag.FlagSet)                                // adds the scenario's own flags; nil: it has none
	Play  func(context.Context, Site) (*report.Report, error) // with several generators, each calls it for its share of the players

	Prepare func(context.Context, *Site) error         // runs once, when the nodes have started; may be nil
	Read    func(file string) (players int, err error) // reads the argument FILE, and returns the default of --players; nil: no argument
	Done    func(*report.Report) error                 // gets the report of all generators together; may be nil
}

// All returns the scenarios in the order of the help.
func All() []Scenario {
	return []Scenario{Show(), Bank(), Chat(), Duel(), Odds(), Echo(), ConnectStorm(), Idle(), SlowClients(), Churn(), Replay()}
}
