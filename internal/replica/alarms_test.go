package replica

import (
	"fmt"
	"runtime"
	"testing"
	"time"

	"gamed/internal/shard"
)

// BenchmarkAlarms_Million reports the memory that a holder needs for each absent player with a timer.
func BenchmarkAlarms_Million(b *testing.B) {
	const players = 1_000_000
	heapBytes := func() float64 {
		var stats runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&stats)
		return float64(stats.HeapAlloc)
	}

	for b.Loop() {
		before := heapBytes()
		sets := make([]alarmSet, shard.Partitions)
		for i := range players {
			key := fmt.Sprintf("player/%032d", i)
			sets[shard.PartitionOf(key)].set(key, NewAlarm(time.Now(), false))
		}
		b.ReportMetric((heapBytes()-before)/players, "B/player")
		runtime.KeepAlive(sets)
	}
}
