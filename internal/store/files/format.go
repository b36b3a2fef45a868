package files

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/cockroachdb/pebble/v2"

	"gamed/internal/store"
)

// formatMarker is a file that keeps older versions out of a data directory, because they would drop the state that they do not know.
// gamed 0.1.0 rejects a directory if this file exists. For later versions its length is the directory's format number.
// The content does not matter, so a power cut or a flipped bit cannot damage it.
const formatMarker = "gamed.db"

// markerLength is the format number that this release writes. It is 0 in gamed 0.2.
const markerLength = 1

var directoryFormat = store.Format{Oldest: 0, Written: markerLength}

// pebbleFormat is pinned, because Pebble upgrades a directory irreversibly when it opens it. With pebble.FormatNewest, an update of the
// library would prevent a rollback.
const pebbleFormat = pebble.FormatValueSeparation

var errFormat = fmt.Errorf("%w. Export it with that gamed, and import it into an empty directory", store.ErrFormat)

// checkFormat returns an error if this release cannot read the directory.
func checkFormat(dir string) error {
	if info, err := os.Stat(filepath.Join(dir, formatMarker)); err == nil {
		return directoryFormat.Check(int(info.Size()))
	}
	return nil
}

// markFormat creates or updates the marker, and returns when it is on disk.
func markFormat(dir string) error {
	path := filepath.Join(dir, formatMarker)
	if info, err := os.Stat(path); err == nil && info.Size() >= markerLength {
		return nil
	}

	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	return errors.Join(file.Truncate(markerLength), file.Sync(), file.Close(), syncDir(dir))
}
