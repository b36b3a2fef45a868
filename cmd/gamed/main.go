// Command gamed is a live-game server that is a cluster out of the box. `gamed demo` starts a small cluster to try out, `gamed --help`
// lists all commands.
package main

import (
	"gamed"
	"gamed/games"
	"gamed/internal/show/demo"
	"gamed/show"
)

var version string // set with -ldflags "-X main.version=…"

func main() {
	gamed.MainWith(gamed.Options{
		Version:    version,
		Games:      games.All(),
		Extensions: []gamed.Extension{show.New(show.Options{}), demo.Extension{}},
	})
}
