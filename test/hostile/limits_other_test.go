//go:build integration && !linux

package hostile

import "testing"

// openFiles is unknown on other systems.
func openFiles() int { return 0 }

// limitFiles skips the test: other systems cannot change the limit of another process.
func (n *node) limitFiles(t *testing.T) (restore func()) {
	t.Skip("needs prlimit")
	return nil
}
