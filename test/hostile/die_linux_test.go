package hostile

import (
	"os/exec"
	"syscall"
)

// dieWithUs makes the kernel kill the process when this process dies.
func dieWithUs(cmd *exec.Cmd) { cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL} }
