// Package gamed is a live-game server that is a cluster out of the box. A server with your own games is a main of one line:
//
//	func main() { gamed.Main(buttons) }
//
// It has the same commands and flags as the stock binary. Package game explains how to write a game.
package gamed

import (
	"os"

	"gamed/game"
	"gamed/internal/cli"
)

// Main runs the command line of a server with these games, and ends the process with the command's exit code.
// It handles SIGINT, SIGTERM and SIGHUP.
func Main(games ...game.Game) {
	os.Exit(cli.Main(os.Args[1:], games...))
}
