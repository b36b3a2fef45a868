//go:build integration

package faults

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"

	"gamed/client"
	"gamed/internal/loadtest/cluster"
	"gamed/internal/store/storetest"
)

// smallDisk mounts a file system of 24 MiB until the test ends, as directory b of the directory that it returns.
func smallDisk(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	disk := filepath.Join(dir, "b")
	if err := errors.Join(os.Mkdir(disk, 0o700), os.Chmod(filepath.Dir(dir), 0o755)); err != nil { // PostgreSQL runs as another user
		t.Fatal(err)
	}
	if err := syscall.Mount("tmpfs", disk, "tmpfs", 0, "size=24m"); err != nil {
		t.Fatalf("needs the right to mount a file system: %v", err)
	}

	t.Cleanup(func() { _ = syscall.Unmount(disk, syscall.MNT_DETACH) })
	return dir
}

// TestStoreOutage breaks the store of two nodes. The game continues, gamed check reports the outage, and the cluster recovers without
// an operator.
func TestStoreOutage(t *testing.T) {
	t.Parallel()
	for _, fault := range []string{"full file", "read-only file", "full database", "stopped database", "hung database"} {
		t.Run(fault, func(t *testing.T) {
			alwaysOnly(t, fault, "full file", "full database", "stopped database")
			queue(t)
			s := &stored{dir: smallDisk(t)}
			args := []string{"--data-dir", filepath.Join(s.dir, "{node}")}
			if strings.HasSuffix(fault, "database") {
				s.db = storetest.StartPostgres(t)
				args = []string{"--store", s.db.URL(t)}
				s.db.MoveTo(t, args[1], filepath.Join(s.dir, "b"))
			}

			s.world = run(t, 2, cluster.NodesOptions{Args: args})
			ann, err := client.Dial(t.Context(), s.nodes.Alive(), client.Options{Name: "ann", Dialer: s.nodes.Dial})
			s.must(err)
			defer func() { _ = ann.Close() }()

			s.must(s.wake())
			ballast := filepath.Join(s.dir, "b", "ballast")
			mend := func(testing.TB) { s.must(os.Remove(ballast)) }
			told := "the store does not work"
			switch fault {
			case "read-only file":
				s.must(s.limitFileSize("b", "0"))
				mend = func(testing.TB) { s.must(s.limitFileSize("b", "unlimited")) }
			case "stopped database":
				s.db.Stop(t)
				mend = s.db.Start
			case "hung database":
				s.db.Pause(t)
				mend = s.db.Resume
			default:
				told = "space left on device"
				_ = os.WriteFile(ballast, make([]byte, 24<<20), 0o600) // as much as fits
			}

			ctx, stop := context.WithCancel(t.Context())
			var newcomers sync.WaitGroup
			for n := range 32 { // the store has some room left in its own files
				newcomers.Go(func() {
					for i := 0; ctx.Err() == nil; i++ {
						_, _ = s.depositOnce(ctx, fmt.Sprint("new-", n, "-", i), "1")
					}
				})
			}

			err = s.says(told, true)
			stop()
			newcomers.Wait()
			s.must(err)
			_, err = ann.Call(t.Context(), "echo:", "echo", nil)
			s.must(errors.Join(err, ann.Close()))
			woken := make(chan error, 1)
			go func() { woken <- s.wake() }()
			mend(t)
			s.must(errors.Join(<-woken, s.says("the store does not work", false)))
			if s.says("store", false) != nil { // the node with the longer outage may stay marked as slow for over a minute
				s.must(s.says("store", false))
			}
			s.must(s.says("draining", false))
			s.undegraded() // b has handed its partitions over, and catches up
			s.must(errors.Join(s.cutPower("a", "b"), s.nodes.StartAll(t.Context(), "b")))

			if s.db == nil { // b's files alone must have everything
				s.must(s.recover("b"))
			}
			s.must(s.wake())
		})
	}
}
