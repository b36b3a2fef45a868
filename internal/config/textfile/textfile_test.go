package textfile

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestRead_StripsByteOrderMark(t *testing.T) {
	for name, b := range map[string]string{
		"none": "node: é", "UTF-8": "\xef\xbb\xbfnode: é", "UTF-16 little": "\xff\xfen\x00o\x00d\x00e\x00:\x00 \x00\xe9\x00",
		"UTF-16 big": "\xfe\xff\x00n\x00o\x00d\x00e\x00:\x00 \x00\xe9",
	} {
		file := filepath.Join(t.TempDir(), "file")
		if err := os.WriteFile(file, []byte(b), 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := Read(file, 100); err != nil || string(got) != "node: é" {
			t.Errorf("%s: Read = %q, %v, want UTF-8 without a byte order mark", name, got, err)
		}
		if _, err := Read(file, 5); err == nil {
			t.Errorf("%s: Read with a limit of 5 bytes = %v, want an error", name, err)
		}
	}

	if _, err := Read(t.TempDir()+"/none", 100); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("Read of a missing file = %v, want ErrNotExist", err)
	}
}

func TestReplace_FailureKeepsOldFile(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "keys")
	for _, step := range []struct {
		text    string
		failure error
	}{{"old", nil}, {"new", errors.New("the disk is full")}} {
		err := Replace(file, func(f *os.File) error {
			f.WriteString(step.text)
			return step.failure
		})
		text, _ := os.ReadFile(file)
		files, _ := os.ReadDir(dir)
		if err != step.failure || string(text) != "old" || len(files) != 1 {
			t.Errorf("Replace with %q = %v, content %q, files %v; want %v and only the old file", step.text, err, text, files, step.failure)
		}
	}
}
