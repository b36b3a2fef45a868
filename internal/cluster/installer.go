package cluster

import (
	"context"
	"sync"
	"time"

	"gamed/internal/shard"
)

// installer applies tables on a goroutine of its own. That visits every partition, and can take seconds on a busy node. Meanwhile the event
// loop must keep running Raft, or the cluster would remove a healthy node.
//
// A lease is granted for a table, so it takes effect only when that table is installed. A shorter lease takes effect at once.
type installer struct {
	lease   *Lease
	install func(*shard.Table)
	tables  chan *shard.Table

	mu     sync.Mutex
	grants []time.Duration // for each table that is not installed yet: the expiry of the lease that follows it
}

// maxPendingTables is far more than a leader creates in the time of a lease. Beyond it the event loop waits.
const maxPendingTables = 64

func newInstaller(lease *Lease, install func(*shard.Table)) *installer {
	return &installer{lease: lease, install: install, tables: make(chan *shard.Table, maxPendingTables)}
}

// add queues a table. Only the event loop calls it.
func (in *installer) add(ctx context.Context, t *shard.Table) {
	in.mu.Lock()
	in.grants = append(in.grants, 0)
	in.mu.Unlock()
	select {
	case in.tables <- t:
	case <-ctx.Done():
	}
}

// setLease sets the expiry of the lease for the last table that was added.
func (in *installer) setLease(until time.Duration) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if len(in.grants) == 0 {
		in.lease.until.Store(int64(until))
		return
	}

	in.lease.until.Store(min(in.lease.until.Load(), int64(until)))
	for i := range in.grants {
		in.grants[i] = min(in.grants[i], until)
	}
	in.grants[len(in.grants)-1] = until
}

func (in *installer) run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case t := <-in.tables:
			in.install(t)
		}

		in.mu.Lock()
		in.lease.until.Store(max(in.lease.until.Load(), int64(in.grants[0])))
		in.grants = in.grants[1:]
		in.mu.Unlock()
	}
}
