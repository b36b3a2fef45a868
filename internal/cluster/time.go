package cluster

import (
	"encoding/binary"
	"sync"
	"time"

	"gamed/internal/cluster/clock"
	"gamed/internal/shard"
)

// timekeeper makes this node's clock follow the clock of the table's first node, the longest-standing member. If that node goes, the next
// one in the list takes its place. It has followed the first one until then, so the time continues without a jump. Heartbeats and their
// answers start with the sender's time.
type timekeeper struct {
	clock *clock.Clock

	mu     sync.Mutex               // guards what follows
	first  shard.NodeID             // the node to follow; zero: none, or this node is the first
	fresh  bool                     // this node has not adopted the time of its cluster yet
	behind map[shard.NodeID]reading // the last reading of each peer, in case the next table puts it first
}

// reading is the time of a peer's clock, taken when the peer answered a heartbeat.
type reading struct {
	theirs    time.Time
	sent, now time.Time
}

const timeSize = 8

// append returns the present time, followed by state.
func (k *timekeeper) append(state []byte) []byte {
	b := make([]byte, timeSize, timeSize+len(state))
	binary.BigEndian.PutUint64(b, uint64(k.clock.Of(time.Now()).UnixNano())) //nolint:gosec // until 2262
	return append(b, state...)
}

// readTime splits what append has made. If b is too short it returns no state, and the caller's decoder reports the error.
func readTime(b []byte) (at time.Time, state []byte) {
	if len(b) < timeSize {
		return time.Time{}, nil
	}
	return time.Unix(0, int64(binary.BigEndian.Uint64(b))), b[timeSize:] //nolint:gosec // any value is possible
}

// heard handles the time of a peer, which came with its answer to a heartbeat. The heartbeat was sent at sent, and the answer arrived at
// now.
func (k *timekeeper) heard(from shard.NodeID, theirs, sent, now time.Time) {
	if theirs.IsZero() {
		return
	}

	k.mu.Lock()
	defer k.mu.Unlock()

	r := reading{theirs: theirs, sent: sent, now: now}
	if from == k.first {
		k.take(r)
		return
	}
	if k.behind == nil || len(k.behind) > maxReadings {
		k.behind = map[shard.NodeID]reading{}
	}
	k.behind[from] = r
}

// maxReadings is the largest number of peers whose time is remembered. A table has fewer nodes.
const maxReadings = 4096

func (k *timekeeper) take(r reading) {
	k.clock.Follow(r.theirs, r.now.Sub(r.sent), r.now, k.fresh)
	k.fresh = false
}

// follow makes the clock follow the first node of a new table. A node that joins a cluster jumps to the time
// there. It does so before it runs an entity.
func (k *timekeeper) follow(t, before *shard.Table, self shard.NodeID) {
	k.mu.Lock()
	defer k.mu.Unlock()

	k.first = shard.NodeID{}
	if len(t.Nodes) == 0 || t.Nodes[0] == self || !t.Has(self) {
		return
	}

	k.first = t.Nodes[0]
	k.fresh = k.fresh || !before.Has(self) || !t.Follows(before)
	if r, ok := k.behind[k.first]; ok {
		k.take(r)
	}
	k.behind = nil
}
