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
