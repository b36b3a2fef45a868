package cluster

import (
	"sync/atomic"
	"time"

	"gamed/internal/cluster/consensus"
)

// Lease is this node's right to act as the owner of its partitions: to handle the messages of their entities, and to send what those
// entities produce. It expires by itself when the node was paused, or does not hear from a majority of the Raft voters. Its methods may be
// called from any goroutine.
type Lease struct {
	start time.Time
	until atomic.Int64 // expiry time, as nanoseconds since start
	skew  atomic.Int64 // wallClockSkewAt of the consensus machine's last step
}

// HeldAt reports whether this node may act. The caller must have just read the clock.
func (l *Lease) HeldAt(now time.Time) bool {
	return int64(now.Sub(l.start)) < l.until.Load() && !l.wasSuspended(now)
}

// wasSuspended reports whether the wall clock has jumped ahead since the consensus machine's last step. The monotonic clock stops while the
// host is suspended, so only the wall clock shows that. An operator who sets the clock forward causes a false alarm, which only makes the
// node renew its lease with its peers once.
func (l *Lease) wasSuspended(now time.Time) bool {
	return l.wallClockSkewAt(now)-l.skew.Load() > int64(consensus.MaxGap)
}

// wallClockSkewAt returns how many nanoseconds the wall clock has gained on the monotonic clock since start.
func (l *Lease) wallClockSkewAt(now time.Time) int64 {
	return now.UnixNano() - l.start.UnixNano() - int64(now.Sub(l.start))
}

// Lease returns this node's lease. It is the same one during the whole life of c.
func (c *Cluster) Lease() *Lease { return &c.lease }
