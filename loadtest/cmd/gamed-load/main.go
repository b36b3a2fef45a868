// Command gamed-load is "gamed load" under its former name.
package main

import (
	"os"
	"slices"

	"gamed/internal/show/demo"
)

func main() {
	args := os.Args[1:]
	if isOwnChild := len(args) > 0 && slices.Contains([]string{"serve", "bridge", "load"}, args[0]); isOwnChild {
		os.Exit(demo.Program().Main(args)) // a load test starts its nodes, bridges and generators from its own executable
	}
	os.Exit(demo.LoadTest().Main(args))
}
