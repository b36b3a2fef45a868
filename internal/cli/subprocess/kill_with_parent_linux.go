package subprocess

import (
	"os/exec"
	"syscall"
)

// KillWithParent makes the kernel kill the process when this process dies.
//
// The node gets a process group of its own. Otherwise Ctrl-C in a terminal would stop the node too, and a load test would then report the
// node's accounts as lost. Under gamed dev, which signals the node itself, the node would get two signals, and the second one stops a node
// without a drain.
func KillWithParent(cmd *exec.Cmd) {
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL, Setpgid: true}
}
