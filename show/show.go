// Package show adds live quiz shows to a server: the game trivia with its pages, their routes, and the command show. It takes one line:
//
//	gamed.MainWith(gamed.Options{
//		Games:      []game.Game{yours},
//		Extensions: []gamed.Extension{show.New(show.Options{})},
//	})
//
// docs/shows.md explains shows to hosts.
package show

import (
	"maps"
	"net/http"
	"slices"

	"github.com/spf13/cobra"

	"gamed/games/bank"
	"gamed/games/trivia"
	"gamed/internal/catalog"
	"gamed/internal/cli"
	"gamed/internal/part"
)

// Options are the choices of a server's author.
type Options struct{}

// Extension is a value for gamed.Options.Extensions. Only the server calls its methods.
type Extension interface{ cli.Extension }

// New returns all that a server needs to host shows.
func New(opt Options) Extension { return extension{opt} }

type extension struct{ Options }

// ExtendProgram implements cli.Extension.
func (x extension) ExtendProgram(p *cli.Program) {
	for _, g := range catalog.Of(trivia.Game(), bank.Game()) {
		if !slices.ContainsFunc(p.Games, func(own part.Game) bool { return own.Name == g.Name }) {
			p.Games = append(p.Games, g)
		}
	}

	routes := map[string]http.Handler{"GET /qr.png": http.HandlerFunc(serveQRCode)}
	maps.Copy(routes, p.Routes)
	p.Routes = routes
	p.PushTexts = pushTexts

	addOwnCommands := p.Extend
	p.Extend = func(root *cobra.Command, e *cli.Env) {
		root.AddCommand(newShow(e))
		if addOwnCommands != nil {
			addOwnCommands(root, e)
		}
	}
}
