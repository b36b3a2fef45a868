//go:build unix

package storetest

import "syscall"

const (
	isSupported  = true
	pauseSignal  = syscall.SIGSTOP
	resumeSignal = syscall.SIGCONT
)

// processAttributes runs a program in its own process group. If user is not nil, the program runs as that user.
func processAttributes(user *account) *syscall.SysProcAttr {
	attributes := &syscall.SysProcAttr{Setpgid: true}
	if user != nil {
		attributes.Credential = &syscall.Credential{Uid: user.uid, Gid: user.gid}
	}
	return attributes
}

func kill(pid int, signal syscall.Signal) error { return syscall.Kill(pid, signal) }
