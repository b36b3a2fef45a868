//go:build !linux

package mesh

// closeFirst is a no-op on this platform.
func closeFirst(any, uint64) (release func()) { return func() {} }
