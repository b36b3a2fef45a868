// Package loadcmd adds the load command to a server:
//
//	gamed.MainWith(gamed.Options{Games: games, Extensions: []gamed.Extension{loadcmd.New(race)}})
//
// A server that does not import it links none of the load tool. Package loadtest explains how to write a scenario.
package loadcmd

import (
	"github.com/spf13/cobra"

	"gamed"
	"gamed/internal/cli"
	"gamed/internal/loadtest/command"
	"gamed/loadtest"
)

const example = `  PROGRAM --players 2000 --fault '5s:kill n2; 10s:start n2'   # three nodes of this program; one dies and comes back
  PROGRAM --stages '30s:0-5000, 2m:5000' --html report.html   # up to 5,000 turns a second, and a page with charts
  PROGRAM --addr 10.0.0.1:7300 --max-p99 50ms                 # a cluster that is running; exit code 1 when it is slower
  PROGRAM --compose PROJECT --save-checks checks.jsonl        # the containers of docker compose up
  PROGRAM verify checks.jsonl --compose PROJECT               # later: is everything still there?`

// New returns the extension that adds the load command with these scenarios. The first one is the default. Without a scenario it adds
// nothing.
//
// [gamed.MainWith] panics if a scenario has no Name or no Play, or if the server has two of these extensions.
func New(scenarios ...loadtest.Scenario) gamed.Extension { return extension(scenarios) }

type extension []loadtest.Scenario

// ExtendProgram adds the command before all others, so that the server reports one of its own with the same name.
func (x extension) ExtendProgram(p *cli.Program) {
	if len(x) == 0 {
		return
	}

	addOtherCommands := p.Extend
	p.Extend = func(root *cobra.Command, e *cli.Env) {
		if taken, _, _ := root.Find([]string{"load"}); taken != root {
			panic("gamed: there is a command load already: pass all scenarios to one call of loadcmd.New")
		}

		program := command.Program{Name: root.Name() + " load", Example: example}
		for _, s := range x {
			program.Scenarios = append(program.Scenarios, command.ScenarioOf(s))
		}
		root.AddCommand(program.Command())
		addOtherCommands(root, e)
	}
}
