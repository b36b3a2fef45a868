//go:build integration

package faults

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// shutDownFileSystem stops an ext4 at once. What is not synced, in files or in its journal, never reaches the disk.
func shutDownFileSystem(mountPoint string) error {
	const shutdown, noLogFlush = 0x8004587d, 2 // EXT4_IOC_SHUTDOWN, EXT4_GOING_FLAGS_NOLOGFLUSH
	root, err := os.Open(mountPoint)
	if err != nil {
		return err
	}
	return errors.Join(unix.IoctlSetPointerInt(int(root.Fd()), shutdown, noLogFlush), root.Close())
}
