package replica

import (
	"testing"
	"time"

	"gamed/internal/envelope"
	"gamed/internal/shard"
	"gamed/internal/store"
	"gamed/internal/store/storetest"
	"gamed/internal/testkit/tier"
)

func TestDiskTest_IsRareOnlyWhileIdleAndFast(t *testing.T) {
	const slow = 400 * time.Millisecond
	tier.InFakeTime(t, func(t *testing.T) {
		files := storetest.NewFiles()
		sw := runKeeperWith(t, files, shard.TableOf(1, firstOwner, heir), PartitionsOptions{Self: firstOwner, Store: store.InFiles,
			Send: func(envelope.NodeID, *envelope.Envelope) error { return nil }})
		expectLatency := func(what string, latency, within time.Duration) {
			files.SetSlow(latency)
			for deadline := time.Now().Add(within); sw.Latency() != latency; time.Sleep(10 * time.Millisecond) {
				if time.Now().After(deadline) {
					t.Fatalf("%s: Latency = %v after %v, want %v", what, sw.Latency(), within, latency)
				}
			}
		}

		for _, c := range []struct {
			name   string
			event  func()
			within time.Duration
		}{
			{name: "idle", event: func() {}, within: 11 * time.Second},
			{name: "a peer is slow", event: func() { sw.ObservePeerLatency(slow) }, within: 2 * time.Second},
			{name: "a large write", event: func() { sw.commitDurably(make([]byte, 2*smallWriteBytes)) }, within: 3 * time.Second},
		} {
			time.Sleep(time.Until(time.Now().Truncate(time.Minute).Add(61 * time.Second))) // just after an idle test
			c.event()
			expectLatency(c.name, slow, c.within)
			expectLatency("after one slow sync", 0, 2*time.Second)
		}
	})
}
