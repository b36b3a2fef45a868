//go:build !unix

package cli

// openFiles returns false: this system has no such limit.
func openFiles() (uint64, bool) { return 0, false }
