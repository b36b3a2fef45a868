package cluster

import (
	"testing"
	"testing/synctest"
	"time"

	"gamed/internal/shard"
	"gamed/internal/testkit/tier"
)

func TestInstaller_LeaseWaitsForItsTable(t *testing.T) {
	tier.InFakeTime(t, func(t *testing.T) {
		var lease Lease
		installed := make(chan *shard.Table)
		in := newInstaller(&lease, func(table *shard.Table) { installed <- table })
		go in.run(t.Context())
		expect := func(when string, want int64) {
			t.Helper()
			synctest.Wait()
			if got := lease.until.Load(); got != want {
				t.Errorf("%s: the lease expires at %d, want %d", when, got, want)
			}
		}

		in.setLease(10)
		for _, until := range []time.Duration{20, 30, 40} {
			in.add(t.Context(), shard.Empty())
			in.setLease(until)
		}
		expect("while the tables wait", 10)
		<-installed
		expect("after the first table", 20)
		in.setLease(0)
		in.setLease(50)
		expect("after a revocation", 0)
		<-installed
		expect("after a table whose lease was revoked", 0)
		<-installed
		expect("after the last table", 50)
	})
}
