package core

import (
	"bytes"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"gamed/internal/envelope"
	"gamed/internal/shard"
)

// Receive handles a message from another node. e and its bytes are valid only during the call.
func (c *Core) Receive(from shard.NodeID, e *envelope.Envelope) {
	switch {
	case e.Kind == envelope.Replicate, e.Kind == envelope.Confirm, e.Kind == envelope.Sync:
		c.Partitions.Receive(from, e)
	case !e.Kind.ToEntity() || c.ahead.bytes.Load() == 0 && e.Term <= c.Router.Table().Term:
		c.Router.Receive(from, e)
	default:
		c.ahead.take(c, from, e)
	}
}

// ahead keeps messages whose sender has a newer table than this node, until that table arrives. Later messages of the sender for the same
// partition wait behind them, so that the order is kept.
type ahead struct {
	bytes atomic.Int64 // memory of all queues; changed only under mu

	mu     sync.Mutex // guards queues
	queues map[aheadKey][]aheadMessage
}

type aheadKey struct {
	from shard.NodeID
	part uint16
}

type aheadMessage struct {
	envelope.Envelope
	at time.Time
}

func (m *aheadMessage) size() int64 { return int64(len(m.Payload)) + 512 }

// Bounds of the messages that wait for a table.
const (
	aheadFor   = 4 * time.Second
	aheadBytes = 32 << 20
)

// take keeps a message, delivers it if the table has come meanwhile, or refuses it if too many wait.
func (a *ahead) take(c *Core, from shard.NodeID, e *envelope.Envelope) {
	k := aheadKey{from, shard.PartitionOf(e.Key)}
	a.mu.Lock()
	defer a.mu.Unlock()

	switch {
	case a.queues[k] == nil && e.Term <= c.Router.Table().Term:
		c.Router.Receive(from, e)
	case a.bytes.Load() >= aheadBytes:
		local{c}.Refused(from, e, shard.ErrBusy)
	default:
		m := aheadMessage{*e, time.Now()}
		m.Key = strings.Clone(e.Key)
		m.Payload = bytes.Clone(e.Payload)
		if a.queues == nil {
			a.queues = map[aheadKey][]aheadMessage{}
		}
		a.queues[k] = append(a.queues[k], m)
		a.bytes.Add(m.size())
	}
}

// follow delivers the messages whose table has come. If one has waited for too long, it refuses the whole queue.
func (a *ahead) follow(c *Core, now time.Time) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for k, q := range a.queues {
		late := q[0].Term > c.Router.Table().Term && now.Sub(q[0].at) > aheadFor
		for ; len(q) > 0 && (late || q[0].Term <= c.Router.Table().Term); q = q[1:] {
			if late {
				local{c}.Refused(k.from, &q[0].Envelope, shard.ErrNoOwner)
			} else {
				c.Router.Receive(k.from, &q[0].Envelope)
			}
			a.bytes.Add(-q[0].size())
		}
		a.queues[k] = q
		if len(q) == 0 {
			delete(a.queues, k)
		}
	}
}
