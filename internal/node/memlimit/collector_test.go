package memlimit

import (
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"testing"
	"time"
)

func TestCollector_PostponesOnlyOnce(t *testing.T) {
	t.Setenv("GOGC", "")
	defer debug.SetGCPercent(debug.SetGCPercent(gcPercent))
	readPercent := func() uint64 {
		samples := []metrics.Sample{{Name: "/gc/gogc:percent"}}
		metrics.Read(samples)
		return samples[0].Value.Uint64()
	}

	runtime.GC() // so that no collection is about to start
	PostponeCollection()
	if got := readPercent(); got != failoverGCPercent {
		t.Errorf("GC percent = %d, want %d", got, failoverGCPercent)
	}

	runtime.GC()
	for deadline := time.Now().Add(time.Minute); readPercent() != gcPercent; runtime.Gosched() {
		if time.Now().After(deadline) {
			t.Fatal("GC percent was not restored after a collection")
		}
	}
}
