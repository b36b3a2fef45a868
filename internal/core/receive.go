package core

import (
	"sync"
	"sync/atomic"
	"time"

	"gamed/internal/base/knob"
	"gamed/internal/base/sched"
	"gamed/internal/base/timing"
	"gamed/internal/envelope"
	"gamed/internal/shard"
)

// Receive handles a message from another node. e and its bytes are valid only during the call.
func (c *Core) Receive(from shard.NodeID, e *envelope.Envelope) {
	c.received.Add(e.Kind)
	if e.Flags.Has(envelope.FlagCutOff) {
		// The sender uses offsets that the majority gives to other pushes, and this node's clients have not got cutOffPush.
		if !c.Router.Table().IsCutOff {
			return
		}
		e.Flags &^= envelope.FlagCutOff
	}

	switch {
	case e.Kind == envelope.Replicate, e.Kind == envelope.Confirm, e.Kind == envelope.Sync:
		c.Partitions.Receive(from, e)
	case !e.Kind.ToEntity() || c.early.bytes.Load() == 0 && e.NewestTerm() <= c.Router.Table().Term:
		c.Router.Receive(from, e)
	default:
		c.early.deliverOrQueueUntilTable(c, from, e)
	}
}

// earlyMessages buffers messages whose sender has a newer table than this node, until that table arrives. Later messages of the sender for
// the same partition wait behind them, so that the order is preserved.
type earlyMessages struct {
	bytes atomic.Int64 // memory of all queues; changed only under mu

	mu     sync.Mutex // guards queues
	queues map[earlyKey][]earlyMessage
}

type earlyKey struct {
	from      shard.NodeID
	partition uint16
}

type earlyMessage struct {
	envelope.Envelope
	arrivedAt time.Time
}

func (m *earlyMessage) memoryBytes() int64 { return int64(len(m.Payload)) + 512 }

var maxEarlyBytes = knob.New("core: bytes that wait for a table", 32<<20, 512)

// deliverOrQueueUntilTable queues a message, delivers it if the table has arrived meanwhile, or rejects it if too many are queued.
func (early *earlyMessages) deliverOrQueueUntilTable(c *Core, from shard.NodeID, e *envelope.Envelope) {
	k := earlyKey{from, shard.PartitionOf(e.Key)}
	early.mu.Lock()
	defer early.mu.Unlock()

	switch {
	case early.queues[k] == nil && e.NewestTerm() <= c.Router.Table().Term:
		c.Router.Receive(from, e)
	case maxEarlyBytes.IsReached(int(early.bytes.Load())):
		localNode{c}.HandleRefused(from, e, shard.ErrBusy)
	default:
		m := earlyMessage{e.Clone(), time.Now()}
		if early.queues == nil {
			early.queues = map[earlyKey][]earlyMessage{}
		}
		early.queues[k] = append(early.queues[k], m)
		early.bytes.Add(m.memoryBytes())
	}
}

// deliverReadyOrExpire delivers the messages whose table has arrived. If one has waited for too long, it rejects the whole queue.
func (early *earlyMessages) deliverReadyOrExpire(c *Core, now time.Time) {
	early.mu.Lock()
	defer early.mu.Unlock()
	for k, q := range sched.Range(early.queues) {
		isExpired := q[0].NewestTerm() > c.Router.Table().Term && now.Sub(q[0].arrivedAt) > timing.CallWithoutOwner
		for ; len(q) > 0 && (isExpired || q[0].NewestTerm() <= c.Router.Table().Term); q = q[1:] {
			if isExpired {
				localNode{c}.HandleRefused(k.from, &q[0].Envelope, shard.ErrNoOwner)
			} else {
				c.Router.Receive(k.from, &q[0].Envelope)
			}
			early.bytes.Add(-q[0].memoryBytes())
		}
		early.queues[k] = q
		if len(q) == 0 {
			delete(early.queues, k)
		}
	}
}

// partitions returns the partitions for which messages wait.
func (early *earlyMessages) partitions() (set shard.PartitionSet) {
	early.mu.Lock()
	defer early.mu.Unlock()
	for k := range sched.Range(early.queues) {
		set.Add(k.partition)
	}
	return set
}
