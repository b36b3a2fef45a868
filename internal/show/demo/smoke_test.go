package demo

import (
	"io"
	"strings"
	"testing"
	"time"

	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
)

// demoing runs `gamed demo`. Lines that are written to in are commands at its prompt.
func demoing(t *testing.T, args ...string) (tm *terminal, in *io.PipeWriter, code chan int) {
	t.Helper()
	tier.SkipUnderRace(t, "it runs clusters in real time")
	tm = newTerminal()
	r, in := io.Pipe()
	tm.Stdin = r
	code = make(chan int, 1)
	go func() { code <- tm.run(append([]string{"demo", "--log-level", "warn"}, args...)...) }()
	return tm, in, code
}

// TestSmoke runs README's first command. Without input, the demo starts its node, plays one show with bots, and exits. This is the only
// test of the quick tier that starts a process and runs a node in real time.
func TestSmoke(t *testing.T) {
	t.Parallel()
	tm, in, code := demoing(t, "--nodes", "1", "--bots", "5", "--questions", "2", "--seconds", "500ms", "--pause", "0s")
	in.Close()

	select {
	case c := <-code:
		if c != exitOK || strings.Count(tm.out.String(), "The show is over") != 1 {
			t.Errorf("exit code = %d, want 0 after exactly one show:\n%s\n%s", c, tm.out.String(), tm.err.String())
		}
	case <-time.After(testkit.Timeout):
		t.Fatalf("timed out waiting for the demo to exit:\n%s", tm.out.String())
	}
}
