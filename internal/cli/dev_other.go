//go:build !linux

package cli

import "os/exec"

// endWithUs does nothing: only Linux can do this.
func endWithUs(*exec.Cmd) {}
