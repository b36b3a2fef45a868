// Package scenario contains the scenarios of gamed-load. Each is one small file.
//
// To load a game of your own, copy echo.go, change what the players do in their turns, and add it to [All]. A scenario says only what
// players do. The tool starts the nodes, decides when calls are due, measures them and writes the reports.
package scenario

import (
	"context"

	"github.com/spf13/pflag"

	"gamed/loadtest"
)

// Scenario is a command of gamed-load.
type Scenario struct {
	Name    string
	Short   string // one line of help
	Players int    // default of --players
	Stages  string // default of --stages; "": the scenario itself decides when players act

	Flags func(*pflag.FlagSet)                                           // adds the scenario's own flags; nil: it has none
	Play  func(context.Context, loadtest.Site) (*loadtest.Report, error) // with several generators, each calls it for its share of the players

	Read func(file string) (players int, err error) // reads the argument FILE, and returns the default of --players; nil: no argument
	Done func(*loadtest.Report) error               // gets the report of all generators together; may be nil
}

// All returns the scenarios in the order of the help.
func All() []Scenario {
	return []Scenario{Show(), Bank(), Chat(), Duel(), Odds(), Echo(), ConnectStorm(), Idle(), SlowClients(), Churn(), Replay()}
}
