//go:build !linux

package child

import "os/exec"

// DieWithUs does nothing: only Linux can do this.
func DieWithUs(*exec.Cmd) {}
