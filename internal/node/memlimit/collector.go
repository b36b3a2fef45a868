package memlimit

import (
	"os"
	"runtime"
	"runtime/debug"
)

const (
	// gcPercent replaces Go's default GOGC of 100. A node's heap is mostly long-lived player state, so it needs less room for garbage. That
	// saves a fifth of the heap, and costs 1 to 2 % of the CPU time.
	gcPercent = 60
	// failoverGCPercent adds room for the players of a lost node. In a cluster of three, each surviving node gets 50 % more players.
	failoverGCPercent = gcPercent + 50
)

// setGCPercent does nothing if the operator has set GOGC.
func setGCPercent(percent int) {
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(percent)
	}
}

// PostponeCollection lets the heap grow further before the next garbage collection, but not beyond the memory limit. Call it when a
// failover begins: its allocations would start a collection, which takes about as long as the failover itself. It blocks while a
// collection runs, and is safe for concurrent use.
func PostponeCollection() {
	setGCPercent(failoverGCPercent)
	garbage := new(*byte) // Go may keep small objects without pointers for longer
	runtime.AddCleanup(garbage, setGCPercent, gcPercent)
}
