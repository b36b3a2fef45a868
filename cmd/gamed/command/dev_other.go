//go:build !linux

package command

import "os/exec"

// endWithUs does nothing: only Linux can do this.
func endWithUs(*exec.Cmd) {}
