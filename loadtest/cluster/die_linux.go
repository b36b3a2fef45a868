package cluster

import (
	"os/exec"
	"syscall"
)

// DieWithUs makes the kernel kill the process when this process dies.
//
// The node gets a process group of its own. Otherwise Ctrl-C in a terminal would end it too, and look like lost accounts.
func DieWithUs(cmd *exec.Cmd) {
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL, Setpgid: true}
}
