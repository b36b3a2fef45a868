package memlimit

import "golang.org/x/sys/unix"

// kernelMemory asks the kernel for the size of the machine's memory, in bytes. It works where a sandbox hides /proc/meminfo, as systemd's
// ProcSubset=pid does. It returns 0 if that fails too.
func kernelMemory() uint64 {
	var info unix.Sysinfo_t
	if unix.Sysinfo(&info) != nil {
		return 0
	}
	return uint64(info.Totalram) * uint64(info.Unit) //nolint:unconvert // Totalram has 32 bits on some processors
}
