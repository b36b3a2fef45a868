package memlimit

import (
	"math"
	"runtime/debug"
	"sync"

	"github.com/shirou/gopsutil/v4/mem"
)

// Limit is the memory limit of the process.
type Limit struct {
	Bytes  uint64 // 0: there is none, because the size of the machine is unknown
	Source string // where the limit comes from, for the log

	goBytes uint64       // the limit for Go's garbage collector
	group   controlGroup // zero: no control group limits the process
}

// Apply finds the limit of the process, and gives it to Go's garbage collector, which reads only GOMEMLIMIT by itself. It is safe for
// concurrent use. Later calls return the same limit, so that a second node in the process does not mistake Go's limit for GOMEMLIMIT.
var Apply = sync.OnceValue(func() Limit {
	ofGroup, group := findMemoryLimit("/")
	limit := chooseLimit(uint64(debug.SetMemoryLimit(-1)), ofGroup, machineMemory()) //nolint:gosec // never negative
	limit.group = group
	debug.SetMemoryLimit(int64(limit.goBytes)) //nolint:gosec // at most math.MaxInt64
	return limit
})

// chooseLimit returns the smaller of the limits of GOMEMLIMIT and the control group. Without both it returns three quarters of the
// machine's memory, which leaves room for the kernel and its page cache. All sizes are in bytes. An unset ofGo is math.MaxInt64, and an
// unknown ofGroup or ofMachine is 0.
func chooseLimit(ofGo, ofGroup, ofMachine uint64) Limit {
	isGroupLimited := ofGroup > 0 && (ofGroup < ofMachine || ofMachine == 0) // a container may be allowed more than its machine has
	switch {
	case isGroupLimited && ofGroup < ofGo:
		return Limit{Bytes: ofGroup, Source: "the control group", goBytes: goLimitWithin(ofGroup)}
	case isGroupLimited:
		return Limit{Bytes: ofGo, Source: "GOMEMLIMIT", goBytes: min(ofGo, goLimitWithin(ofGroup))}
	case ofGo != math.MaxInt64:
		return Limit{Bytes: ofGo, Source: "GOMEMLIMIT", goBytes: ofGo}
	case ofMachine > 0:
		return Limit{Bytes: ofMachine / 4 * 3, Source: "three quarters of the machine's memory", goBytes: ofMachine / 4 * 3}
	}
	return Limit{goBytes: math.MaxInt64}
}

// goLimitWithin returns the Go runtime's memory limit for a control group whose limit is ofGroup. It is lower, so that the garbage
// collector works harder before the kernel kills the process. The rest is for the program's code and the kernel: a tenth of ofGroup or
// 32 MiB, whichever is more, but at most 15 %.
func goLimitWithin(ofGroup uint64) uint64 {
	return ofGroup - min(max(ofGroup/10, 32<<20), ofGroup/100*15)
}

// machineMemory returns the size of the machine's memory in bytes, or 0 if it is unknown. On Linux it prefers /proc/meminfo, because
// there a system container shows its own size.
func machineMemory() uint64 {
	if machine, err := mem.VirtualMemory(); err == nil && machine.Total > 0 {
		return machine.Total
	}
	return kernelMemory()
}
