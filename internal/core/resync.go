package core

import (
	"context"
	"slices"
	"sync"
	"time"

	"gamed/internal/base/sched"
	"gamed/internal/base/wait"
	"gamed/internal/envelope"
	"gamed/internal/player"
	"gamed/internal/room"
	"gamed/internal/shard"
)

// resyncQueue holds the repairs that new tables and links require. They visit every socket and partition, which takes seconds on a busy
// node. The goroutines that report tables and links also run Raft and renew the lease: if they did this work, the cluster would remove a
// healthy node. Requests are merged, so the queue has at most one entry for each node. It is safe for concurrent use.
type resyncQueue struct {
	wake chan struct{} // capacity 1

	mu      sync.Mutex
	pending resync
}

// resync describes which messages may have been lost.
type resync struct {
	relinked   []string           // the nodes whose links were replaced
	partitions shard.PartitionSet // the partitions whose owners have to check this node's sockets
}

func (q *resyncQueue) add(r resync) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, name := range r.relinked {
		if !slices.Contains(q.pending.relinked, name) {
			q.pending.relinked = append(q.pending.relinked, name)
		}
	}
	q.pending.partitions.AddAll(&r.partitions)
	wait.TrySignal(q.wake)
}

func (q *resyncQueue) take() resync {
	q.mu.Lock()
	defer q.mu.Unlock()
	r := q.pending
	q.pending = resync{}
	return r
}

// partitionsThatMayHaveLostSockets returns the partitions whose players may not know their sockets on this node: a table has not listed
// this node, or the partition has started from the store. A show waits for those players, so the audit would be too late.
func partitionsThatMayHaveLostSockets(old, t *shard.Table, self shard.NodeID) (set shard.PartitionSet) {
	mayHaveBeenOut := t.Term > old.Term+1 || !old.Has(self) || old.IsCutOff != t.IsCutOff
	for partition := range uint16(shard.Partitions) {
		if t.Has(self) && (mayHaveBeenOut || t.Assignments[partition].HistoryTerm() > old.Term) {
			set.Add(partition)
		}
	}
	return set
}

// Linked is called when there is a new link to a node. It does not block. [Core.Run] then repairs what the old link may have lost:
//   - Replicated state changes, HELLOs and calls that have no reply yet are retried.
//   - The streams of pushes from the players and rooms on that node continue where they stopped.
//   - Rooms and players on this node check the client sockets that they have on that node, and its players check theirs on this one.
func (c *Core) Linked(nodeName string) {
	var owned shard.PartitionSet
	t := c.Router.Table()
	for partition := range uint16(shard.Partitions) {
		if owner, _ := t.OwnerOf(partition); owner.Name == nodeName {
			owned.Add(partition)
		}
	}
	c.resyncs.add(resync{relinked: []string{nodeName}, partitions: owned})
}

func (c *Core) resyncLoop(ctx context.Context) {
	for sched.Await(ctx.Done(), c.resyncs.wake, nil) == sched.Received {
		r := c.resyncs.take()
		c.early.deliverReadyOrExpire(c, time.Now())
		for _, name := range r.relinked {
			c.Partitions.LinkOpened(name)
		}
		c.Gateway.Sweep(time.Now())
		if !r.partitions.Empty() {
			c.Gateway.CheckSockets(r.partitions)
		}
		for _, name := range r.relinked {
			c.resumeStreams(name)
		}
	}
}

// resumeStreams tells the relays and the entities of a new link to a node.
func (c *Core) resumeStreams(nodeName string) {
	t := c.Router.Table()
	c.Relays.RequestResends(func(topic string) bool {
		owner, _ := t.OwnerOf(shard.PartitionOf(envelope.RoomKey(topic)))
		return owner.Name == nodeName
	})

	c.Workers.Each(func(w *shard.Worker) {
		w.EachEntity(func(key string, e shard.Entity) bool {
			switch e := e.(type) {
			case *room.Entity:
				w.WithEntity(key, func(shard.Entity) { e.HandleLinkUp(w, nodeName) })
			case *player.Entity:
				if e.HasRequestsTo(nodeName) {
					w.WithEntity(key, func(shard.Entity) { e.HandleNewLink(w) })
				}
				if e.IsConnectedVia(nodeName) {
					w.WithEntity(key, func(shard.Entity) { e.HandleLinkUp(w) })
				}
			}
			return true
		})
	}, nil)
}
