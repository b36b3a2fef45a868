//go:build !linux

package mesh

// closeFirst does nothing here.
func closeFirst(any, uint64) (release func()) { return func() {} }
