// Package demo assembles the stock gamed binary: the built-in games, and the commands that belong to them (demo, show, ingest). A server
// with other games does not link it.
package demo

import (
	"github.com/spf13/cobra"

	"gamed/games"
	"gamed/internal/catalog"
	"gamed/internal/cli"
	"gamed/show"
)

// Program returns the server with the built-in games.
func Program() cli.Program {
	p := cli.Program{PublicGames: []string{"trivia", "bank"}, Games: catalog.Of(games.All()...), Extend: addCommands}
	show.New(show.Options{}).ExtendProgram(&p)
	return p
}

func addCommands(root *cobra.Command, e *cli.Env) {
	root.Example = "  gamed demo                                   # see a cluster of three play, kill a node, split it\n" +
		"  gamed show start questions.csv               # host a quiz show tonight\n" + root.Example
	root.AddCommand(LoadTest().Command())
	for _, cmd := range []*cobra.Command{newDemo(e), newIngest(e)} {
		cmd.GroupID = "play"
		root.AddCommand(cmd)
	}
}
