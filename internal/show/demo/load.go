package demo

import (
	"gamed/internal/loadtest/command"
	"gamed/internal/loadtest/scenario"
)

// LoadTest returns the command "gamed load", which has the scenarios of the built-in games.
func LoadTest() command.Program {
	return command.Program{Name: "gamed load", Scenarios: scenario.All(), HasPayloadFlag: true,
		Example: `  gamed load                                            # a quiz show with 1,000 players on three nodes of its own
  gamed load bank --stages '30s:0-5000, 2m:5000'        # deposits: up to 5,000 a second, then two minutes of that
  gamed load bank --fault '5s:kill n2; 10s:start n2'    # deposits while a node dies and comes back
  gamed load chat --addr 10.0.0.1:7300 --max-p99 50ms   # a cluster that is running; exit code 1 when it is slower
  gamed load echo --payload 1000 --html report.html     # a page with charts
  gamed load compare before.json after.json`,
	}
}
