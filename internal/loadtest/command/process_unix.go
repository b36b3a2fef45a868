//go:build unix

package command

import (
	"os"
	"os/exec"
	"syscall"
)

func openFileLimit() uint64 {
	files := syscall.Rlimit{Cur: 1024}
	_ = syscall.Getrlimit(syscall.RLIMIT_NOFILE, &files) // if it fails, the usual limit stays
	return files.Cur
}

func leaveProcessGroup(cmd *exec.Cmd) { cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} }

func newSocketPair() (ours, theirs *os.File, err error) {
	syscall.ForkLock.RLock() // if a child inherited our end, the generator would not notice when this process exits
	defer syscall.ForkLock.RUnlock()

	pair, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM, 0)
	if err != nil {
		return nil, nil, err
	}

	syscall.CloseOnExec(pair[0])
	syscall.CloseOnExec(pair[1])
	return os.NewFile(uintptr(pair[0]), "generator"), os.NewFile(uintptr(pair[1]), "leader"), nil
}
