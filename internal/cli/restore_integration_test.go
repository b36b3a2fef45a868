//go:build integration

package cli

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"gamed/internal/cli/cmdkit"
	"gamed/internal/testkit"
)

func TestBackup_ThroughPipe(t *testing.T) {
	t.Parallel()
	old := runCluster(t, 1, t.TempDir(), "")[0]
	old.login(t, "ann").bank("deposit", "", 4711)
	backup := old.ask(t, cmdkit.ExitOK, "backup", "-")
	expectWithInput(t, cmdkit.ExitOK, backup, "backup", "--check", "-")

	for _, name := range []string{"-", "/dev/stdin"} { // the second is a file that can be read only once
		dir := filepath.Join(t.TempDir(), "new")
		restore := exec.CommandContext(t.Context(), "gamed", "restore", name, "--data-dir", dir)
		restore.Stdin = strings.NewReader(backup)
		if out, err := restore.CombinedOutput(); err != nil {
			t.Fatalf("restore %s: %v: %s", name, err, out)
		}
		if got := runCluster(t, 1, dir, "")[0].login(t, "ann").bank("balance", "", 0); got != 4711 {
			t.Errorf("restore %s: balance = %d, want 4711", name, got)
		}
	}
}

func TestBackup_DirectoryRetainsNewest(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	expect(t, cmdkit.ExitUsage, "restore", dir, "--data-dir", t.TempDir())
	dated := func(daysAgo int) string { return time.Now().UTC().AddDate(0, 0, -daysAgo).Format(datedBackupName) }
	names := []string{dated(3), dated(2), dated(1), "before-the-show.gamed"}
	for _, name := range names {
		testkit.Must(t, os.WriteFile(filepath.Join(dir, name), []byte("old"), 0o600))
	}

	list := func() (found []string) {
		entries, err := os.ReadDir(dir)
		testkit.Must(t, err)
		for _, entry := range entries {
			found = append(found, entry.Name())
		}
		return found
	}

	runCluster(t, 1, "", "")[0].ask(t, cmdkit.ExitProblem, "backup", dir, "--keep", "1")
	if !slices.Equal(list(), names) {
		t.Errorf("files after a failed backup = %q, want %q", list(), names)
	}

	n := runCluster(t, 1, t.TempDir(), "")[0]
	n.ask(t, cmdkit.ExitUsage, "backup", filepath.Join(dir, "one"), "--keep", "2")
	n.ask(t, cmdkit.ExitOK, "backup", dir, "--keep", "2")
	if left := list(); len(left) != 3 || left[0] != names[2] || left[2] != names[3] {
		t.Errorf("files after --keep 2 = %q, want the 2 newest backups and the undated file", left)
	}
	expect(t, cmdkit.ExitOK, "restore", dir, "--data-dir", t.TempDir()) // only the newest one is a backup
}
