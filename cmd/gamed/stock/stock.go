// Package stock is the program gamed: the built-in games, and the commands that belong to them (demo, show, ingest). A server with other
// games does not link it.
package stock

import (
	"net/http"

	"github.com/spf13/cobra"

	"gamed/games"
	"gamed/internal/catalog"
	"gamed/internal/cli"
)

// Program returns the server with the built-in games.
func Program() cli.Program {
	routes := map[string]http.Handler{"GET /qr.png": http.HandlerFunc(serveQRCode)}
	return cli.Program{PublicGames: showGames, Games: catalog.Of(games.All()...), Extend: addCommands, Routes: routes}
}

func addCommands(root *cobra.Command, e *cli.Env) {
	root.Example = "  gamed demo                                   # see a cluster of three play, kill a node, split it\n" +
		"  gamed show start questions.csv               # host a quiz show tonight\n" + root.Example
	for _, cmd := range []*cobra.Command{newDemo(e), newShow(e), newIngest(e)} {
		cmd.GroupID = "play"
		root.AddCommand(cmd)
	}
}
