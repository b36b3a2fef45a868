package files

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"gamed/internal/store"
)

// formatMarker is a file that keeps older versions out of a data directory, because they would drop the state that they do not know.
// gamed 0.1.0 rejects a directory if this file exists. Later versions reject it if the file is not empty.
const formatMarker = "gamed.db"

var errFormat = fmt.Errorf("%w. Export it with that gamed, and import it into an empty directory", store.ErrFormat)

// checkFormat returns errFormat if the marker is that of another version.
func checkFormat(dir string) error {
	if info, err := os.Stat(filepath.Join(dir, formatMarker)); err == nil && info.Size() > 0 {
		return errFormat
	}
	return nil
}

// markFormat creates the marker if it is missing, and returns when it is on disk.
func markFormat(dir string) error {
	path := filepath.Join(dir, formatMarker)
	if _, err := os.Stat(path); err == nil {
		return nil
	}
	return errors.Join(os.WriteFile(path, nil, 0o600), syncDir(dir))
}
