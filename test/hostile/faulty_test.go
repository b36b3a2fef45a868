//go:build integration

package hostile

import (
	"os"
	"os/exec"
	"testing"
	"time"

	"gamed/game"
	"gamed/games"
	"gamed/internal/cli"
	"gamed/internal/cli/catalog"
)

// faultyVariable is an environment variable. With it this test binary runs as gamed, with two more games: one whose handlers panic and
// block, and one that pushes much outside its stream.
const faultyVariable = "HOSTILE_FAULTY"

// serveFaulty runs gamed if the variable is set.
func serveFaulty() {
	if os.Getenv(faultyVariable) != "" {
		all := catalog.Of(games.With(faultyGame, pulseGame)...)
		os.Exit(cli.Program{Games: all}.Main(os.Args[1:]))
	}
}

// startFaulty is start with these games.
func startFaulty(t testing.TB, args ...string) *node {
	t.Helper()
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), faultyVariable+"=1")
	n := startAs(t, cmd, append([]string{"--rate-limit", "off"}, args...)...)
	n.forgiven = true
	n.panics = true
	return n
}

var faultyGame = game.Game{Name: "faulty", Player: game.PlayerOf(
	game.On("count", (*faulty).count),
	game.On("panic", func(f *faulty, _ *game.PlayerContext, _ game.None) (faulty, error) {
		f.N++
		panic("meant")
	}),
	game.On("block", func(f *faulty, c *game.PlayerContext, in struct{ MS int }) (faulty, error) {
		blockHere(time.Duration(in.MS) * time.Millisecond)
		return f.count(c, game.None{})
	}),
	game.On("alarm", func(f *faulty, c *game.PlayerContext, none game.None) (faulty, error) {
		c.After("alarm", time.Millisecond)
		return f.count(c, none)
	}),
	game.OnTimer("alarm", func(*faulty, *game.PlayerContext) { panic("alarm") }),
)}

// faulty is a player part that counts its calls. Its handlers can fail in all ways.
type faulty struct{ N int64 }

func (f *faulty) count(*game.PlayerContext, game.None) (faulty, error) {
	f.N++
	return *f, nil
}

// blockHere has its own name so that the test can find it in the logged stack.
func blockHere(d time.Duration) { time.Sleep(d) }
