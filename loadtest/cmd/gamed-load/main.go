// Command gamed-load load-tests a cluster with players of the built-in games, and checks what they saw. `gamed-load --help` lists the
// scenarios. Exit codes: 0 success, 1 a guarantee was violated or a limit was exceeded, 2 usage error, 3 no node could be reached, 130
// interrupted.
package main

import (
	"os"

	"github.com/spf13/cobra"

	"gamed/internal/loadtest/command"
	"gamed/internal/loadtest/scenario"
)

func main() { os.Exit(newProgram().Main(os.Args[1:])) }

func newProgram() command.Program {
	return command.Program{Name: "gamed-load", Scenarios: scenario.All(),
		Commands: func(stop <-chan struct{}) []*cobra.Command { return []*cobra.Command{newRecordCommand(stop)} },
		Example: `  gamed-load show                                             a quiz show with 1,000 players on three nodes of its own
  gamed-load bank --stages '30s:0-5000, 2m:5000'              deposits: up to 5,000 a second, then two minutes of that
  gamed-load bank --fault '5s:kill n2; 10s:start n2'          the same while a node dies and comes back
  gamed-load chat --addr 10.0.0.1:7300 --max-p99 50ms         a cluster that is running; exit code 1 when it is slower
  gamed-load echo --payload 1000 --html report.html           a page with charts
  gamed-load compare before.json after.json`,
	}
}
