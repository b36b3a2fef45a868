//go:build !linux

package poison

import (
	"errors"
	"os"
	"os/exec"
)

func executable() string {
	path, _ := os.Executable() // the caller fails to open ""
	return path
}

func newSharedFile() (*os.File, error) { return nil, errors.ErrUnsupported }

func mapTable(*os.File) (*crumbTable, error) { return nil, errors.ErrUnsupported }

func startReporter(*os.File) (*exec.Cmd, error) { return nil, errors.ErrUnsupported }
