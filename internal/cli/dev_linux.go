package cli

import (
	"os/exec"
	"syscall"
)

// endWithUs makes the kernel end the process when this one is killed. The process gets a group of its own: Ctrl-C would otherwise reach it
// twice, and the second signal stops a node without a drain.
func endWithUs(cmd *exec.Cmd) {
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL, Setpgid: true}
}
