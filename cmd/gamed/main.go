// Command gamed is a live-game server that is a cluster out of the box. `gamed demo` starts a small cluster to try out, `gamed --help`
// lists all commands.
package main

import (
	"os"

	"gamed/internal/cli"
	"gamed/internal/show/demo"
)

var version string // set with -ldflags "-X main.version=…"

func main() {
	cli.Version = version
	os.Exit(demo.Program().Main(os.Args[1:]))
}
