//go:build integration

package hostile

import (
	"os"
	"os/exec"
	"testing"
	"time"

	"gamed/games"
	"gamed/internal/cli"
	"gamed/internal/cli/catalog"
	"gamed/internal/part"
	"gamed/internal/wire"
)

// faultyVariable is an environment variable. With it this test binary runs as gamed, with two more games: one whose handlers panic and
// block, and one that pushes much outside its stream.
const faultyVariable = "HOSTILE_FAULTY"

// serveFaulty runs gamed if the variable is set.
func serveFaulty() {
	if os.Getenv(faultyVariable) != "" {
		all := append(catalog.Of(games.All()...), part.Game{Name: "faulty",
			Player: part.SingleKind(part.Capabilities{}, func() part.Player { return &faulty{} })},
			part.Game{Name: "pulse",
				Room: part.SingleKind(part.Capabilities{}, func() part.Room { return &pulse{} })})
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

// faulty is a player part that counts. Its handlers can fail in all ways.
type faulty struct {
	part.NoHooks
	n int64
}

// Call implements part.Player.
func (f *faulty) Call(c *part.Context, m *part.Message) {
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
	c.Reply(part.NewMap().Int("n", f.n))
}

// blockHere has its own name so that the test can find it in the logged stack.
func blockHere(d time.Duration) { time.Sleep(d) }

// Timer implements part.Part.
func (f *faulty) Timer(*part.Context, string) { panic("alarm") }

// Snapshot implements part.Part.
func (f *faulty) Snapshot(dst []byte) []byte { return wire.AppendInt(dst, f.n) }

// Restore implements part.Part.
func (f *faulty) Restore(b []byte) error {
	return part.Payload(b).Decode(&f.n)
}
