package testkit

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/lockedfile"
)

// PredecessorSource returns a directory with the source of the previous release, whose commit test/upgrades/predecessor records.
// root is the top of the repository. Tests must not change the directory: it stays in the user's cache, because Go reuses compiled
// packages only under the same path.
func PredecessorSource(t testing.TB, root string) string {
	t.Helper()
	recorded, err := os.ReadFile(filepath.Join(root, "test/upgrades/predecessor"))
	Must(t, err)
	commit := strings.TrimSpace(string(recorded))

	cache, err := os.UserCacheDir()
	Must(t, err)
	dir := filepath.Join(cache, "gamed-predecessor", commit)
	Must(t, os.MkdirAll(filepath.Dir(dir), 0o750))
	unlock, err := lockedfile.MutexAt(dir + ".lock").Lock()
	Must(t, err)
	defer unlock()

	if _, err := os.Stat(dir); err == nil {
		return dir
	}

	archive := filepath.Join(t.TempDir(), "source.tar")
	if out, err := exec.CommandContext(t.Context(), "git", "-C", root, "archive", "--output", archive, commit).CombinedOutput(); err != nil {
		t.Fatalf("git archive %s: %v: %sThis test needs the history. In a shallow clone, run: git fetch --unshallow", commit, err, out)
	}

	incomplete := dir + ".incomplete" // an interrupted run must not leave half a tree under the final name
	Must(t, os.MkdirAll(incomplete, 0o750))
	if out, err := exec.CommandContext(t.Context(), "tar", "-C", incomplete, "-xf", archive).CombinedOutput(); err != nil {
		t.Fatalf("extract the predecessor: %v: %s", err, out)
	}
	Must(t, os.Rename(incomplete, dir))
	return dir
}

// BuildAlarmServer compiles test/upgrades/testdata/server with the gamed in the directory source, and returns the path of the binary.
// root is the top of the repository.
func BuildAlarmServer(t testing.TB, root, source string) string {
	t.Helper()
	program, err := os.ReadFile(filepath.Join(root, "test/upgrades/testdata/server/main.go"))
	Must(t, err)

	// The two modules have different paths after "make rename".
	text := strings.ReplaceAll(string(program), `"`+runGo(t, root, "list", "-m"), `"`+runGo(t, source, "list", "-m"))
	binary := filepath.Join(t.TempDir(), "server")
	Must(t, os.WriteFile(binary+".go", []byte(text), 0o600))
	runGo(t, source, "build", "-ldflags=-s", "-o", binary, binary+".go")
	return binary
}

// runGo runs the Go tool in a directory, and returns its standard output.
func runGo(t testing.TB, dir string, args ...string) string {
	t.Helper()
	var stderr strings.Builder
	cmd := exec.CommandContext(t.Context(), "go", args...)
	cmd.Dir = dir
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, &stderr)
	}
	return strings.TrimSpace(string(out))
}
