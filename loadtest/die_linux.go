package loadtest

import (
	"os/exec"
	"syscall"
)

// dieWithUs makes the kernel kill the process when this process dies.
//
// The node gets a process group of its own. Otherwise Ctrl-C in a terminal would end it too, and look like lost accounts.
func dieWithUs(cmd *exec.Cmd) {
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL, Setpgid: true}
}
