//go:build !linux

package memlimit

// kernelMemory returns 0, because on other systems than Linux the library has asked the kernel already.
func kernelMemory() uint64 { return 0 }
