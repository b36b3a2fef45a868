//go:build integration

package faults

import (
	"cmp"
	"encoding/json"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"gamed/internal/loadtest/cluster"
)

// edit replaces a text that a source file has exactly once. The path begins at the root of the module.
type edit struct{ path, old, new string }

// buildEdited builds gamed from edited sources, and returns the binary. The files in the tree stay as they are.
func buildEdited(t *testing.T, edits []edit) string {
	t.Helper()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}

	dir := t.TempDir()
	copies := map[string]string{}
	for i, e := range edits {
		source, err := filepath.Abs(filepath.Join("../..", e.path))
		check(err)
		text, err := os.ReadFile(cmp.Or(copies[source], source))
		check(err)
		if n := strings.Count(string(text), e.old); n != 1 {
			t.Fatalf("%s has %q %d times: adapt the test's edit to the file", e.path, e.old, n)
		}
		copies[source] = filepath.Join(dir, strconv.Itoa(i)+".go")
		check(os.WriteFile(copies[source], []byte(strings.Replace(string(text), e.old, e.new, 1)), 0o600))
	}

	overlay, err := json.Marshal(map[string]any{"Replace": copies})
	check(err)
	check(os.WriteFile(filepath.Join(dir, "overlay.json"), overlay, 0o600))
	binary, err := cluster.Build(t.Context(), dir, "-overlay", filepath.Join(dir, "overlay.json"))
	check(err)
	return binary
}
