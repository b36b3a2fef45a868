//go:build integration

package cli

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"gamed/internal/admin"
	"gamed/internal/cli/cmdkit"
	"gamed/internal/store/archive"
	"gamed/internal/testkit"
	"gamed/internal/testkit/port"
)

// scheduleBackups runs gamed backup --every until stop is called.
func scheduleBackups(t *testing.T, dir, server string, flags ...string) (tm *terminal, metrics func() string, stop func()) {
	t.Helper()
	addr := fmt.Sprint("127.0.0.1:", port.Free(t))
	tm = newTerminal()
	done := make(chan int, 1)
	go func() {
		done <- tm.run(append([]string{"backup", dir, "--admin", server, "--metrics", addr}, flags...)...)
	}()

	metrics = func() (page string) {
		testkit.Must(t, (&admin.Client{URL: "http://" + addr}).Do(t.Context(), "GET", "/metrics", &page))
		return page
	}
	return tm, metrics, func() {
		tm.signals <- os.Interrupt
		if code := <-done; code != cmdkit.ExitOK {
			t.Errorf("exit code %d, want 0: %s", code, tm.err.String())
		}
	}
}

func TestBackupSchedule_RotatesAndResumes(t *testing.T) {
	t.Parallel()
	n := runCluster(t, 1, t.TempDir(), "")[0]
	dir := t.TempDir()
	partial := datedBackupPath(dir, time.Now().Add(-day)) + ".incomplete-1"
	for _, file := range []string{partial, filepath.Join(dir, "monday.gamed")} {
		testkit.Must(t, os.WriteFile(file, nil, 0o600))
	}

	tm, _, stop := scheduleBackups(t, dir, n.Addrs().Admin, "--every=1s", "--keep=2")
	testkit.Await(t, "a rotation", func() bool { return strings.Contains(tm.out.String(), "deleted") })
	stop()
	backups, err := listDatedBackups(dir)
	testkit.Must(t, err)
	if all, _ := os.ReadDir(dir); len(backups) != 2 || len(all) != 3 {
		t.Fatalf("files = %v, want two backups and monday.gamed", all)
	}
	ok(t, "backup", "--check", backups[1])

	began, err := time.Parse(datedBackupName, filepath.Base(backups[1]))
	testkit.Must(t, err)
	want := fmt.Sprintf("gamed_backup_last_success_timestamp_seconds %g\n", float64(began.Unix()))
	expectLast := func(situation, page string) {
		t.Helper()
		if now, _ := listDatedBackups(dir); !strings.Contains(page, want) || !slices.Equal(now, backups) {
			t.Errorf("%s: backups = %v, metrics = %s; want %v and %s", situation, now, page, backups, want)
		}
	}

	tm, metrics, stop := scheduleBackups(t, dir, n.Addrs().Admin, "--every=1d", "--keep=1")
	testkit.Await(t, "the schedule to resume", func() bool { return strings.Contains(tm.out.String(), "the next backup begins") })
	expectLast("after a restart", metrics())
	stop()

	n.kill()
	tm, metrics, stop = scheduleBackups(t, dir, n.Addrs().Admin, "--every=1s", "--keep=1")
	testkit.Await(t, "a retry", func() bool { return strings.Count(tm.err.String(), "the backup has failed") >= 2 })
	expectLast("after failures", metrics())
	stop()
}

func TestBackupSchedule_IgnoresFileFromTheFuture(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	testkit.Must(t, os.WriteFile(datedBackupPath(dir, time.Now().Add(400*day)), nil, 0o600))
	tm, _, stop := scheduleBackups(t, dir, runCluster(t, 1, t.TempDir(), "")[0].Addrs().Admin, "--every=1d")
	defer stop()
	testkit.Await(t, "a backup", func() bool { return strings.Contains(tm.out.String(), "written to") })
}

func TestBackup_RotatesDamagedBackupsApart(t *testing.T) {
	t.Parallel()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if out, err := archive.NewWriter(w, archive.Header{}); err == nil {
			_ = out.Finish(json.NewEncoder(out).Encode(archive.Note{Damaged: "player/ann"}))
		}
	}))
	defer server.Close()

	for name, takeBackup := range map[string]func(t *testing.T, dir string){
		"on a schedule": func(t *testing.T, dir string) {
			tm, _, stop := scheduleBackups(t, dir, server.URL, "--every=1d", "--keep=2")
			defer stop()
			testkit.Await(t, "a damaged backup", func() bool { return strings.Contains(tm.err.String(), "damaged records") })
		},
		"once": func(t *testing.T, dir string) {
			if code := newTerminal().run("backup", dir, "--admin", server.URL, "--keep=2"); code != 1 {
				t.Errorf("exit code %d, want 1", code)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			dated := func(daysAgo int) string { return datedBackupPath(dir, time.Now().AddDate(0, 0, -daysAgo)) }
			old := []string{dated(7), dated(6), dated(5), dated(4) + ".damaged", dated(3) + ".damaged", dated(2) + ".damaged"}
			for _, file := range old {
				testkit.Must(t, os.WriteFile(file, nil, 0o600))
			}

			takeBackup(t, dir)
			damaged, _ := filepath.Glob(dir + "/*.damaged")
			if len(damaged) != 2 || damaged[0] != old[5] {
				t.Fatalf("damaged backups = %v, want the newest two", damaged)
			}
			if complete, _ := filepath.Glob(dir + "/*.gamed"); !slices.Equal(complete, old[:3]) {
				t.Errorf("complete backups = %v, want %v", complete, old[:3])
			}

			restore := newTerminal()
			restore.run("restore", dir, "--data-dir", t.TempDir())
			if !strings.Contains(restore.err.String(), damaged[1]) {
				t.Errorf("restore printed %q, want a warning that %s is newer", restore.err.String(), damaged[1])
			}
		})
	}
}
