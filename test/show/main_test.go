//go:build integration && unix

package show

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
)

func TestMain(m *testing.M) {
	if os.Getenv("GAMED_BLOCK") == "" { // a player subprocess runs within the turn of its parent
		testkit.TakeTurn()
	}
	testkit.Main(m, 3) // with few players the shows mostly wait
}

// long begins a test that plays a whole show in real time. In the full tier it has the machine to itself.
func long(t *testing.T) {
	t.Helper()
	if !tier.IsFull() {
		t.Parallel()
	}
}

// blockSize returns the number of players that this subprocess runs.
func blockSize(t *testing.T) int {
	size, err := strconv.Atoi(os.Getenv("GAMED_BLOCK_SIZE"))
	testkit.Must(t, err)
	return size
}

// gamed runs a command in a folder and returns its output.
func gamed(t *testing.T, dir string, args ...string) string {
	t.Helper()
	out, err := tryGamed(t, dir, args...)
	testkit.Must(t, err)
	return out
}

// tryGamed is gamed for a command that may fail.
func tryGamed(t *testing.T, dir string, args ...string) (string, error) {
	t.Helper()
	var stderr strings.Builder
	cmd := exec.CommandContext(t.Context(), testkit.Gamed(t), args...)
	cmd.Dir = dir
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("gamed %v: %w: %s", args, err, &stderr)
	}
	return string(out), err
}

func write(t *testing.T, dir, name, text string) {
	t.Helper()
	testkit.Must(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
}
