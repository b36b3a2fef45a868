package files

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"testing"
)

func TestNoDamagedPageOfTheLogPanics(t *testing.T) {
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
		t.Error("no damage was noticed")
	}
}
