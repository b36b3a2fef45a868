// Package demo has the commands that only the stock binary has: demo, load with the built-in scenarios, and room ingest. A server with
// other games does not link it.
package demo

import (
	"github.com/spf13/cobra"

	"gamed/games"
	"gamed/internal/cli"
	"gamed/internal/cli/catalog"
	"gamed/internal/cli/cmdkit"
	"gamed/show"
)

// Extension adds the commands of this package to a server that has the built-in games and the show.
type Extension struct{}

// ExtendProgram implements [cli.Extension].
func (Extension) ExtendProgram(p *cli.Program) {
	p.PublicGames = []string{"trivia", "bank"}
	addOtherCommands := p.Extend
	p.Extend = func(root *cobra.Command, e *cli.Env) {
		addOtherCommands(root, e)
		addCommands(root, e)
	}
}

// Program returns the server of cmd/gamed, for tools and tests that run it inside their own process.
func Program() cli.Program {
	p := cli.Program{Games: catalog.Of(games.All()...)}
	show.New(show.Options{}).ExtendProgram(&p)
	Extension{}.ExtendProgram(&p)
	return p
}

func addCommands(root *cobra.Command, e *cli.Env) {
	demo := newDemo(e)
	demo.GroupID = "play"
	root.AddCommand(demo, LoadTest().Command())
	cmdkit.Find(root, "room").AddCommand(newIngest(e))
}
