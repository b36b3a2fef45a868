package cli

import (
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"gamed/internal/testkit"
)

func TestBackupRotation_KeepsLargerBackups(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		sizes, wantDays []int // a backup of each size is taken, one a day, with --keep 2
		warnsOfDay      int   // 0: no warning
	}{
		"growth":         {sizes: []int{1, 10, 100, 1000}, wantDays: []int{3, 4}},
		"slow shrinking": {sizes: []int{100, 80, 60, 45, 35}, wantDays: []int{4, 5}},
		"a loss":         {sizes: []int{98, 99, 100, 1, 1, 1, 1}, wantDays: []int{2, 3, 6, 7}, warnsOfDay: 3},
		"two losses":     {sizes: []int{99, 100, 10, 11, 12, 1, 1, 1}, wantDays: []int{1, 2, 4, 5, 7, 8}, warnsOfDay: 5},
		"a restore":      {sizes: []int{99, 100, 1, 1, 1, 100, 101}, wantDays: []int{6, 7}},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			pathOf := func(day int) string { return datedBackupPath(dir, time.Date(2026, 1, day, 0, 0, 0, 0, time.UTC)) }
			var tm *terminal
			for i, size := range tc.sizes {
				tm = newTerminal()
				testkit.Must(t, os.WriteFile(pathOf(i+1), make([]byte, size), 0o600))
				testkit.Must(t, backupClient{env: &tm.Env}.rotateBackups(pathOf(i+1), 2))
			}

			var want []string
			for _, day := range tc.wantDays {
				want = append(want, pathOf(day))
			}
			if left, _ := listDatedBackups(dir); !slices.Equal(left, want) {
				t.Errorf("backups = %v, want those of the days %v", left, tc.wantDays)
			}

			restore := newTerminal()
			restore.run("restore", dir, "--data-dir", t.TempDir())
			for _, said := range []string{tm.err.String(), restore.err.String()} {
				_, warning, hasWarned := strings.Cut(said, "warning:")
				if hasWarned != (tc.warnsOfDay > 0) || hasWarned && !strings.Contains(warning, pathOf(tc.warnsOfDay)) {
					t.Errorf("standard error = %q, want a warning of day %d (0: none)", said, tc.warnsOfDay)
				}
			}
		})
	}
}
