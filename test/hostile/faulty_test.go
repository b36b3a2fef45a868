package hostile

import (
	"os"
	"os/exec"
	"testing"
	"time"

	"gamed/game"
	"gamed/games"
	"gamed/internal/cli"
	"gamed/protocol"
)

// faultyVariable is an environment variable. With it this test binary runs as gamed, with two more games: one whose handlers panic and
// block, and one that pushes much outside its stream.
const faultyVariable = "HOSTILE_FAULTY"

// serveFaulty runs gamed if the variable is set.
func serveFaulty() {
	if os.Getenv(faultyVariable) != "" {
		os.Exit(cli.Main(os.Args[1:], append(games.All(), game.Game{Name: "faulty", Player: func(string) game.Player { return &faulty{} }},
			game.Game{Name: "pulse", Room: func(string) game.Room { return &pulse{} }})...))
	}
}

// startFaulty is start with these games.
func startFaulty(t testing.TB, args ...string) *node {
	t.Helper()
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), faultyVariable+"=1")
	n := startAs(t, cmd, append([]string{"--rate-limit", "off"}, args...)...)
	n.forgiven, n.panics = true, true
	return n
}

// faulty is a player part that counts. Its handlers can fail in all ways.
type faulty struct{ n int64 }

// Call implements game.Player.
func (f *faulty) Call(c *game.Context, m *game.Message) {
	f.n++
	switch m.Event {
	case "panic":
		panic("meant")
	case "block":
		f := m.Payload.Fields()
		blockHere(time.Duration(f.Int("ms")) * time.Millisecond)
	case "alarm":
		c.After("alarm", time.Millisecond)
	}
	c.Changed()
	c.Reply(game.NewMap().Int("n", f.n))
}

// blockHere has its own name so that the test can find it in the logged stack.
func blockHere(d time.Duration) { time.Sleep(d) }

// Timer implements game.Timed.
func (f *faulty) Timer(*game.Context, string) { panic("alarm") }

// Snapshot implements game.Stater.
func (f *faulty) Snapshot(dst []byte) []byte { return protocol.AppendInt(dst, f.n) }

// Restore implements game.Stater.
func (f *faulty) Restore(b []byte) error {
	r := game.ReadState(b)
	f.n = r.Int()
	return r.Err()
}
