//go:build integration

package files

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"gamed/internal/testkit"
)

func TestWrite_WaitsWhileDiskIsFull(t *testing.T) {
	dir := t.TempDir()
	mountSmall(t, dir)
	log, err := OpenLog(dir, false)
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()

	s := open(t, dir, Options{})
	ballast := filepath.Join(dir, "ballast")
	if os.WriteFile(ballast, make([]byte, 4<<20), 0o600) == nil {
		t.Fatal("writing 4 MiB of ballast succeeded, want a full disk")
	}

	saved := make(chan struct{})
	go func() {
		defer close(saved)
		save(t, s, "player/ann", make([]byte, 100<<10))
	}()
	testkit.Await(t, "the store reports a failure", func() bool { return s.Failure() != nil })
	if err := errors.Join(log.Write(make([]byte, 50<<10)), os.Remove(ballast)); err != nil {
		t.Errorf("writing the Raft log on a full disk and freeing space = %v, want nil", err)
	}

	<-saved
	if s.Failure() != nil {
		t.Error(s.Failure())
	}
}
