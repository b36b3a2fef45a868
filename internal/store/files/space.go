package files

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// Space is a disk's total size and the space available to this process, in bytes.
type Space struct{ Free, Total uint64 }

// MeasureSpace returns the space of the disk that contains a directory, or the zero value if the system does not report it.
func MeasureSpace(dir string) Space {
	usage, err := vfs.Default.GetDiskUsage(dir)
	if err != nil {
		return Space{}
	}
	return Space{Free: usage.AvailBytes, Total: usage.TotalBytes}
}

// CheckSpaceToOpen returns an error if the disk is too full for Open. Pebble first writes its logs into a table, and retries that forever.
func CheckSpaceToOpen(dir string) error { return checkSpaceToOpen(dir, MeasureSpace(dir)) }

func checkSpaceToOpen(dir string, space Space) error {
	needed := uint64(256 << 10)                              // for the manifest and the other small files
	entries, _ := os.ReadDir(filepath.Join(dir, "entities")) // a new directory has none, and Open reports other errors
	for _, entry := range entries {
		if info, err := entry.Info(); err == nil && strings.HasSuffix(entry.Name(), ".log") {
			needed += uint64(info.Size())
		}
	}

	if space.Total == 0 || space.Free >= needed {
		return nil
	}
	return fmt.Errorf("data directory %s: its disk is full: %d KiB are free, and a start needs %d KiB. Free some space, "+
		"and start the node again",
		dir, space.Free>>10, needed>>10)
}
