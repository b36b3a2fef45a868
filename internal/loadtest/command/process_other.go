//go:build !unix

package command

import (
	"errors"
	"os"
	"os/exec"
)

func openFileLimit() uint64 { return 20_000 }

func leaveProcessGroup(*exec.Cmd) {}

func newSocketPair() (ours, theirs *os.File, err error) {
	return nil, nil, errors.New("this system cannot share players between processes: use --generators 1, or --agents on Linux")
}
