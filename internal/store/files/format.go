package files

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"gamed/internal/store"
)

// formatMarker is a file that keeps older versions out of a data directory, because they would drop the state that they do not know.
// gamed 0.1.0 rejects a directory if this file exists. Later versions reject it if the file is longer than their own marker.
const formatMarker = "gamed.db"

// markerLength is 0 in gamed 0.2. The content does not matter, so a power cut or a flipped bit cannot damage it.
const markerLength = 1

var errFormat = fmt.Errorf("%w. Export it with that gamed, and import it into an empty directory", store.ErrFormat)

// checkFormat returns errFormat if the marker is that of a later version.
func checkFormat(dir string) error {
	if info, err := os.Stat(filepath.Join(dir, formatMarker)); err == nil && info.Size() > markerLength {
		return errFormat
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
