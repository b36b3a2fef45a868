package files

import (
	"os"
	"path/filepath"
	"testing"
)

func TestOpen_NeedsSpaceForLogs(t *testing.T) {
	dir := t.TempDir()
	if err := os.Mkdir(filepath.Join(dir, "entities"), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, "entities", "000002.log"), make([]byte, 1<<20), 0o600); err != nil {
		t.Fatal(err)
	}

	for space, isEnough := range map[Space]bool{{Free: 1 << 20, Total: 1 << 30}: false, {Free: 2 << 20, Total: 1 << 30}: true, {}: true} {
		if err := checkSpaceToOpen(dir, space); isEnough != (err == nil) {
			t.Errorf("checkSpaceToOpen(%+v) = %v, want success = %v", space, err, isEnough)
		}
	}
}
