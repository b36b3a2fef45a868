//go:build !linux

package cluster

import "os/exec"

// DieWithUs does nothing: only Linux can do this.
func DieWithUs(*exec.Cmd) {}
