// Package demo assembles the stock gamed binary: the built-in games, and the commands that belong to them (demo, show, ingest). A server
// with other games does not link it.
package demo

import (
	"github.com/spf13/cobra"

	"gamed/games"
	"gamed/internal/cli"
	"gamed/internal/cli/catalog"
	"gamed/internal/cli/cmdkit"
	"gamed/show"
)

// Program returns the server with the built-in games.
func Program() cli.Program {
	p := cli.Program{PublicGames: []string{"trivia", "bank"}, Games: catalog.Of(games.All()...), Extend: addCommands}
	show.New(show.Options{}).ExtendProgram(&p)
	return p
}

func addCommands(root *cobra.Command, e *cli.Env) {
	demo := newDemo(e)
	demo.GroupID = "play"
	root.AddCommand(demo, LoadTest().Command())
	cmdkit.Find(root, "room").AddCommand(newIngest(e))
}
