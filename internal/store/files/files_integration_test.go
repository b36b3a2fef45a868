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
		t.Fatal("the disk is not full")
	}

	saved := make(chan struct{})
	go func() {
		defer close(saved)
		save(t, s, "player/ann", make([]byte, 100<<10))
	}()
	testkit.Await(t, "the failure", func() bool { return s.Failure() != nil })
	if err := errors.Join(log.Write(make([]byte, 50<<10)), os.Remove(ballast)); err != nil {
		t.Errorf("a table has no room: %v", err)
	}

	<-saved
	if s.Failure() != nil {
		t.Error(s.Failure())
	}
}
