package core

import (
	"bytes"
	"sync"
	"sync/atomic"

	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard"
)

// nodeCalls has this node's open calls to its entities. Each has a waiting caller, which removes it.
type nodeCalls struct {
	lastRef atomic.Uint64
	pending sync.Map // chan part.Reply by ref
}

// Call sends an envelope.NodeCall to an entity that this node owns, which is loaded if necessary. The reply arrives once the state behind
// it is committed. It never arrives if the entity moves first, so the caller needs a timeout. The caller must call done in any case.
func (c *Core) Call(e envelope.Envelope) (reply <-chan part.Reply, done func()) {
	replies := make(chan part.Reply, 1)
	e.Ref = c.calls.lastRef.Add(1)
	e.Partition = shard.PartitionOf(e.Key)
	c.calls.pending.Store(e.Ref, replies)

	if !c.Partitions.Owns(e.Partition) {
		c.handleUndeliverable(&e, shard.ErrNoOwner)
	} else if err := c.Workers.Post(&e); err != nil {
		c.handleUndeliverable(&e, err)
	}
	return replies, func() { c.calls.pending.Delete(e.Ref) }
}

func (n *nodeCalls) complete(reply *envelope.Envelope) {
	if replies, isOpen := n.pending.LoadAndDelete(reply.Ref); isOpen {
		replies.(chan part.Reply) <- envelope.AnswerOf(reply.Event, bytes.Clone(reply.Payload))
	}
}
