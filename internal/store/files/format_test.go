package files

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"gamed/internal/store"
	"gamed/internal/testkit"
)

// gamed 0.1.0 rejects a directory that has a file named gamed.db.
func TestFormatMarker_IsCreatedByFirstLogWrite(t *testing.T) {
	dir := t.TempDir()
	marker := filepath.Join(dir, "gamed.db")
	openEntities := func() {
		s, err := Open(dir, Options{})
		testkit.Must(t, err)
		testkit.Must(t, s.Close())
	}

	l, err := OpenLog(dir, false)
	testkit.Must(t, err)
	defer l.Close()

	openEntities()
	if _, err := os.Stat(marker); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("before the first write: Stat = %v, want ErrNotExist", err)
	}

	testkit.Must(t, l.Write([]byte("log")))
	if _, err := os.Stat(marker); err != nil {
		t.Errorf("after the first write: Stat = %v, want nil", err)
	}
	openEntities()
}

// gamed 0.2.0 leaves an empty marker, and rejects any other.
func TestFormatMarker_IsUpdatedByFirstLogWrite(t *testing.T) {
	dir := t.TempDir()
	marker := filepath.Join(dir, "gamed.db")
	testkit.Must(t, os.WriteFile(marker, nil, 0o600))

	l, err := OpenLog(dir, false)
	testkit.Must(t, err)
	defer l.Close()
	testkit.Must(t, l.Write([]byte("log")))

	if content, err := os.ReadFile(marker); len(content) == 0 {
		t.Errorf("the marker is still empty (%v)", err)
	}
}

func TestOpen_RejectsOtherFormatMarker(t *testing.T) {
	dir := t.TempDir()
	testkit.Must(t, os.WriteFile(filepath.Join(dir, formatMarker), make([]byte, markerLength+2), 0o600))
	if _, err := Open(dir, Options{}); !errors.Is(err, store.ErrFormat) {
		t.Errorf("Open = %v, want ErrFormat", err)
	}
	if _, err := OpenLog(dir, false); !errors.Is(err, store.ErrFormat) {
		t.Errorf("OpenLog = %v, want ErrFormat", err)
	}
	if files, _ := os.ReadDir(dir); len(files) != 1 {
		t.Errorf("files = %v, want only the marker", files)
	}
}

func TestOpen_AcceptsAndKeepsNextFormat(t *testing.T) {
	dir := t.TempDir()
	marker := filepath.Join(dir, formatMarker)
	testkit.Must(t, os.WriteFile(marker, make([]byte, markerLength+1), 0o600))
	open(t, dir, Options{})
	testkit.Must(t, markFormat(dir))
	if content, err := os.ReadFile(marker); len(content) != markerLength+1 {
		t.Errorf("format = %d (%v), want it unchanged", len(content), err)
	}
}

func TestOpen_PinsPebbleFormat(t *testing.T) {
	if got := open(t, t.TempDir(), Options{}).db.FormatMajorVersion(); got != 24 {
		t.Errorf("Pebble's format = %d, want 24, the newest that gamed 0.3.0 reads", got)
	}
}
