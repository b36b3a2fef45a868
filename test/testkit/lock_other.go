//go:build !unix

package testkit

// lock does nothing: other systems do not have this lock, and no test needs it there.
func lock(string) error { return nil }
