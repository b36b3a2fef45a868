package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"gamed/internal/cli/cmdkit"
	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
)

func TestPlay_ReportsUnreachableNode(t *testing.T) {
	t.Parallel()
	tier.SkipUnderRace(t, "it waits for a time-out")
	tm := newTerminal()
	if code := tm.run("play", "--addr", "127.0.0.1:1", "--as", "ann"); code != cmdkit.ExitUnreachable ||
		strings.Count(tm.err.String(), "\n") != 1 {
		t.Errorf("exit code %d, want exitUnreachable and one line on stderr: %s", code, tm.err.String())
	}
}

func TestBridge_ReloadsTokenOnLogin(t *testing.T) {
	file := filepath.Join(t.TempDir(), "token")
	testkit.Must(t, os.WriteFile(file, []byte("old"), 0o600))
	shore, err := endpointFromLogin(&Login{tokenFile: file})
	testkit.Must(t, err)
	testkit.Must(t, os.WriteFile(file, []byte("new"), 0o600))
	if token, err := shore.Options.Tokens(t.Context()); token != "new" || shore.Options.Token != "" {
		t.Errorf("Tokens = %q, %v, want the new token and no static token", token, err)
	}
}
