//go:build unix

package testkit

import (
	"errors"
	"fmt"
	"syscall"
)

func lock(file string) error {
	fd, err := syscall.Open(file, syscall.O_CREAT|syscall.O_RDWR|syscall.O_CLOEXEC, 0o600) // closed when the process ends
	if err != nil {
		return fmt.Errorf("open %s: %w", file, err)
	}
	for {
		if err := syscall.Flock(fd, syscall.LOCK_EX); !errors.Is(err, syscall.EINTR) {
			return err
		}
	}
}
