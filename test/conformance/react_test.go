//go:build integration

package conformance

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"gamed"
	"gamed/game"
	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
)

type fish struct{ X int }

// pond is a room with synchronized state.
type pond struct{ Fish map[string]fish }

func (p *pond) swim(_ *game.RoomContext, in struct{ Name string }) (game.None, error) {
	p.Fish[in.Name] = fish{X: p.Fish[in.Name].X + 1}
	return game.None{}, nil
}

func viewPond(p pond, _ *game.RoomContext) pond {
	return pond{Fish: map[string]fish{"carp": p.Fish["carp"], "pike": p.Fish["pike"]}}
}

var ponds = game.Game{Name: "pond", Guests: []string{"join"}, Room: game.RoomOf(game.Sync(viewPond), game.On("swim", (*pond).swim),
	game.Seats(func(pond) game.Seating { return game.Seating{Players: 100, Spectators: 100} }))}

// privateMatch admits nobody after its second player, not even a player who has left.
type privateMatch struct{ Players []string }

var privateMatches = game.Game{Name: "match", Room: game.RoomOf(
	game.PrivateRooms[privateMatch](nil),
	game.Seats(func(m privateMatch) game.Seating { return game.Seating{Players: 2, InviteOnly: len(m.Players) == 2} }),
	game.OnJoin(func(m *privateMatch, c *game.RoomContext, _ game.None) error {
		m.Players = append(m.Players, c.Player())
		return nil
	}),
	game.Sync(func(m privateMatch, _ *game.RoomContext) privateMatch { return m }))}

// serve runs a node in this process.
func serve(t *testing.T, options gamed.Options, flags ...string) (addr string) {
	node, err := gamed.New(options,
		append([]string{"--listen=127.0.0.1:0", "--mesh=127.0.0.1:0", "--gossip=127.0.0.1:0", "--admin=127.0.0.1:0"}, flags...)...)
	testkit.Must(t, err)

	done := make(chan error)
	go func() { done <- node.Run(t.Context()) }()
	t.Cleanup(func() { testkit.Must(t, <-done) })
	testkit.Must(t, node.WaitReady(t.Context()))
	return node.Addrs().Players
}

// bundleReactApp bundles testdata/react.jsx with Debian's React and the component from the library's README.
func bundleReactApp(t *testing.T) (dir string) {
	app, err := os.ReadFile("testdata/react.jsx")
	testkit.Must(t, err)
	readme, err := os.ReadFile("../../sdk/js/README.md")
	testkit.Must(t, err)
	_, component, _ := strings.Cut(string(readme), "```jsx\n")
	component, _, _ = strings.Cut(component, "```")

	dir = newJavaScriptApp(t, "app.jsx", string(app))
	const page = `<!doctype html><main></main><script src="bundle.js"></script>`
	testkit.Must(t, os.WriteFile(filepath.Join(dir, "index.html"), []byte(page), 0o600))
	testkit.Must(t, os.WriteFile(filepath.Join(dir, "readme.jsx"), []byte(`import React from "react";`+component), 0o600))
	runIn(t, dir, "env", "NODE_PATH=/usr/share/nodejs", tier.RequireProgram(t, "esbuild", "esbuild"),
		"app.jsx", "--bundle", "--outfile=bundle.js")
	return dir
}

func TestJavaScript_ReactComponentsShareATopic(t *testing.T) {
	t.Parallel()
	server := httptest.NewServer(http.FileServer(http.Dir(bundleReactApp(t))))
	t.Cleanup(server.Close)
	page := openPage(t, server.URL+"/#"+serve(t, gamed.Options{Games: []game.Game{ponds, privateMatches}}))

	var result string
	testkit.Within(testkit.Timeout, func() bool {
		var err error
		result, err = chromedp.Run(page, chromedp.Evaluate[string]("document.title"))
		testkit.Must(t, err)
		return result == "ok" || strings.HasPrefix(result, "failed")
	})
	if result != "ok" {
		t.Errorf("the page reports %q, want ok", result)
	}
}
