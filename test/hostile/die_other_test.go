//go:build !linux

package hostile

import "os/exec"

// dieWithUs does nothing on other systems. Cleanup ends the process there.
func dieWithUs(*exec.Cmd) {}
