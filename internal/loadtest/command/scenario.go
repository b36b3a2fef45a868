package command

import (
	"cmp"
	"context"
	"flag"

	"github.com/spf13/pflag"

	"gamed/internal/loadtest/crowd"
	"gamed/internal/loadtest/report"
	"gamed/loadtest"
)

// Scenario is one command of a [Program]. [ScenarioOf] builds one from a loadtest.Scenario. Fill it in yourself to add to the report, or to
// change the crowd.Site before the players log in.
type Scenario struct {
	Name    string
	Short   string // one line of help
	Players int    // default of --players
	Stages  string // default of --stages; "": each player has one turn a second

	HasOwnSchedule  bool // there is no --stages: the scenario decides when players act
	ToleratesErrors bool // --max-errors has no default, because the scenario retries failed calls and checks the outcome

	Flags func(*pflag.FlagSet)                                      // adds the scenario's own flags; nil: it has none
	Play  func(context.Context, crowd.Site) (*report.Report, error) // with several generators, each calls it for its share of the players

	Prepare func(context.Context, *crowd.Site) error   // runs once, when the nodes have started; may be nil
	Read    func(file string) (players int, err error) // reads the argument FILE, and returns the default of --players; nil: no argument
	Done    func(*report.Report) error                 // gets the report of all generators together; may be nil
}

// ScenarioOf returns the command of a scenario. It panics if that has no name or no function.
func ScenarioOf(s loadtest.Scenario) Scenario {
	if s.Name == "" || s.Play == nil {
		panic("gamed: a load scenario needs a Name and a Play")
	}

	return Scenario{Name: s.Name, Short: s.Help, Players: cmp.Or(s.Players, 200), Stages: s.Stages, Play: s.Run,
		Flags: func(f *pflag.FlagSet) {
			if s.Flags == nil {
				return
			}
			own := flag.NewFlagSet(s.Name, flag.ContinueOnError)
			s.Flags(own)
			own.VisitAll(func(one *flag.Flag) {
				if f.Lookup(one.Name) != nil {
					panic("gamed: the command load has a flag --" + one.Name + " already: choose another name")
				}
				f.AddGoFlag(one)
			})
		}}
}
