// Package show adds live quiz shows to a server: the trivia game with its pages, their routes, and the show command. It takes one line:
//
//	gamed.MainWith(gamed.Options{
//		Games:      []game.Game{yours},
//		Extensions: []gamed.Extension{show.New(show.Options{})},
//	})
//
// docs/guides/shows.md explains shows to hosts.
package show

import (
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"gamed/games/bank"
	"gamed/games/trivia"
	"gamed/internal/cli"
	"gamed/internal/cli/catalog"
	"gamed/internal/node"
	"gamed/internal/part"
)

const gameName = "trivia"

// Options configure the extension.
type Options struct {
	// Prizes is the topic that pays the winners, such as "wallet:". Its player part needs a game.OnDeliver for "credit" with a
	// [trivia.Credit]. A prize that it rejects becomes a dead letter. The default is the bank game, which is added if the server has none.
	Prizes string
}

// Extension is a value for gamed.Options.Extensions. Only the server calls its methods.
type Extension interface{ cli.Extension }

// New returns the extension that a server needs to host shows. The server's own routes take precedence, even for "/". The server panics at
// startup if Prizes is not a topic of one of its games.
func New(opt Options) Extension { return extension{opt} }

type extension struct{ Options }

// ExtendProgram implements cli.Extension.
func (x extension) ExtendProgram(p *cli.Program) {
	hasHomePage := routesHomePage(p.Routes) // the server's own home page replaces the one that asks for a PIN
	p.Games = replaceTrivia(p.Games, trivia.Options{Prizes: x.Prizes, HasPINs: !hasHomePage})
	switch prizesGame := findGame(p.Games, gameName).Needs[0]; {
	case findGame(p.Games, prizesGame) != nil:
	case prizesGame+":" == bank.Topic:
		p.Games = append(p.Games, catalog.Of(bank.Game())...)
	default:
		panic("show: Options.Prizes names the game " + prizesGame + ": add it to the server's games")
	}

	routes := map[string]http.Handler{"GET /qr.png": http.HandlerFunc(serveQRCode)}
	maps.Copy(routes, p.Routes)
	p.Routes = routes
	p.NodeRoutes = func(n *node.Node) map[string]http.Handler { return buildNodeRoutes(n, hasHomePage) }
	p.PushTexts = pushTexts

	addOwnCommands := p.Extend
	p.Extend = func(root *cobra.Command, e *cli.Env) {
		root.AddCommand(newShow(e, x.Options))
		if addOwnCommands != nil {
			addOwnCommands(root, e)
		}
	}
}

func findGame(games []part.Game, name string) *part.Game {
	if i := slices.IndexFunc(games, func(g part.Game) bool { return g.Name == name }); i >= 0 {
		return &games[i]
	}
	return nil
}

func replaceTrivia(games []part.Game, opt trivia.Options) []part.Game {
	opt.HasPages = true
	others := slices.DeleteFunc(slices.Clone(games), func(g part.Game) bool { return g.Name == gameName })
	return append(others, catalog.Of(trivia.New(opt))...)
}

// listNeededGames returns the show's game, the games that it needs, and those that they need.
func listNeededGames(games []part.Game) []string {
	names := []string{gameName}
	for i := 0; i < len(names); i++ {
		for _, needed := range findGame(games, names[i]).Needs {
			if !slices.Contains(names, needed) && findGame(games, needed) != nil {
				names = append(names, needed)
			}
		}
	}
	return names
}

func routesHomePage(routes map[string]http.Handler) bool {
	for pattern := range routes {
		if path := strings.TrimSpace(strings.TrimPrefix(pattern, http.MethodGet)); path == "/" || path == "/{$}" {
			return true
		}
	}
	return false
}

func buildNodeRoutes(n *node.Node, hasHomePage bool) map[string]http.Handler {
	if !n.HasGame(gameName) {
		return nil
	}
	return newSite(n).routes(hasHomePage)
}

func (s *site) routes(hasHomePage bool) map[string]http.Handler {
	routes := map[string]http.Handler{
		"GET /pictures/{id}":         http.HandlerFunc(s.servePicture),
		"GET /pictures/ahead/{hash}": http.HandlerFunc(s.serveEncryptedPicture),
		"GET /trivia/import/{id}":    http.HandlerFunc(s.serveImport),
	}
	if !hasHomePage {
		routes["GET /{$}"] = http.HandlerFunc(s.serveLandingPage)
	}
	return routes
}
