package subprocess

import (
	"os/exec"
	"syscall"
)

// KillWithParent makes the kernel kill the process when this process dies.
//
// The node gets a process group of its own. Otherwise Ctrl-C in a terminal would reach it too. In a load test that would look like lost
// accounts. Under gamed dev it would be the second signal, which stops a node without a drain.
func KillWithParent(cmd *exec.Cmd) {
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL, Setpgid: true}
}
