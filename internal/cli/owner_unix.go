//go:build unix

package cli

import (
	"os"
	"path/filepath"
	"syscall"
)

// giveToDirectoryOwner lets the owner of a directory read a file that root has written there, as a container does in a directory of its
// host. It does its best: some file systems have no owners.
func giveToDirectoryOwner(path string) {
	info, err := os.Stat(filepath.Dir(path))
	if err != nil || os.Geteuid() != 0 {
		return
	}
	if owner, ok := info.Sys().(*syscall.Stat_t); ok {
		_ = os.Lchown(path, int(owner.Uid), int(owner.Gid))
	}
}
