package files

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"gamed/internal/testkit"
)

// A node that forgets its last write can vote twice, or lose a table that it has confirmed.
func TestRaftLog_BitFlipDoesNotRollBack(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "raft.db")
	l, err := OpenLog(dir, false)
	testkit.Must(t, err)
	testkit.Must(t, errors.Join(l.Write([]byte("old")), l.Write([]byte("new")), l.Close()))
	good, err := os.ReadFile(file)
	testkit.Must(t, err)

	for page := range 2 {
		for offset := 0; offset < 80; offset += 4 {
			bad := bytes.Clone(good)
			bad[page*os.Getpagesize()+offset] ^= 1
			testkit.Must(t, os.WriteFile(file, bad, 0o600))

			l, err := OpenLog(dir, true)
			if err != nil {
				if !strings.Contains(err.Error(), "empty directory") {
					t.Errorf("byte %d of page %d: OpenLog = %v, want advice to use an empty directory", offset, page, err)
				}
				continue
			}

			if log := l.Read(); string(log) != "new" {
				t.Errorf("byte %d of page %d: Read = %q, want new", offset, page, log)
			}
			testkit.Must(t, l.Close())
		}
	}
}

func TestRaftLog_CorruptPageDoesNotPanic(t *testing.T) {
	const page = 4096
	dir := t.TempDir()
	l, err := OpenLog(dir, false)
	if err != nil {
		t.Fatal(err)
	}
	if err := l.Write(bytes.Repeat([]byte("log"), page)); err != nil || l.Close() != nil {
		t.Fatal(err)
	}

	good, _ := os.ReadFile(filepath.Join(dir, "raft.db"))
	refused := 0
	for at := 0; at < len(good); at += page {
		if !slices.ContainsFunc(good[at:at+page], func(b byte) bool { return b != 0 }) {
			continue
		}
		bad := bytes.Clone(good)
		dir := t.TempDir()
		clear(bad[at : at+page])
		if err := os.WriteFile(filepath.Join(dir, "raft.db"), bad, 0o600); err != nil {
			t.Fatal(err)
		}
		if l, err := OpenLog(dir, true); err != nil {
			refused++
		} else {
			_ = l.Close()
		}
	}

	if refused == 0 {
		t.Error("OpenLog accepted every corrupt file, want at least one error")
	}
}
