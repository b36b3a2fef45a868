//go:build !linux

package subprocess

import "os/exec"

// KillWithParent does nothing: only Linux can do this.
func KillWithParent(*exec.Cmd) {}
