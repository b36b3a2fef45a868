package core

import (
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"gamed/internal/base/sched"
	"gamed/internal/base/wait"
	"gamed/internal/cluster/consensus"
	"gamed/internal/envelope"
	"gamed/internal/gateway"
	"gamed/internal/part"
	"gamed/internal/replica"
	"gamed/internal/shard"
	"gamed/internal/store/state"
	"gamed/internal/wire"
	"gamed/protocol"
)

// Install applies a table. One goroutine calls it for all tables, in order. It does not wait for any worker, and leaves the
// resending of pending requests to [Core.Run].
func (c *Core) Install(t *shard.Table) {
	c.installing.Lock()
	defer c.installing.Unlock()

	old := c.Router.Table()
	hasDiverged := old.IsCutOff && !t.IsCutOff || !t.Follows(old) // the clients here have seen states that were discarded
	nodesChanged := !slices.Equal(old.Nodes, t.Nodes) || old.IsCutOff != t.IsCutOff
	moved := old.OwnerTerm != t.OwnerTerm || nodesChanged || hasDiverged
	c.isCutOff.Store(old.IsCutOff || t.IsCutOff)
	defer c.isCutOff.Store(t.IsCutOff)

	if t.IsCutOff && !old.IsCutOff { // before any push that the majority does not have
		c.Gateway.SendAllAtOnce(cutOffPush)
	}
	if moved {
		c.ownersTable.Store(nil)
	}

	change := c.Partitions.Install(t)
	if hasDiverged {
		c.gate.ForgetAttempts()
	}
	c.Router.Install(t)
	if moved {
		c.releaseLostPartitions(t, change.Lost, nodesChanged || hasDiverged)
		c.activateGainedPartitions(t, change, nodesChanged)
		c.ownersTable.Store(t)
	}

	if hasDiverged {
		c.Gateway.GoawayAll(protocol.CodeMoved, "a network partition has healed: resume", 50)
	}

	c.Relays.DropStaleTopics(func(topic string) uint64 {
		return t.Assignments[shard.PartitionOf(envelope.RoomKey(topic))].HistoryTerm()
	})
	if t.IsCutOff && !old.IsCutOff { // Receive has dropped the messages of the nodes that were cut off sooner
		for _, node := range t.Nodes {
			if node != c.Router.Self() {
				c.Linked(node.Name)
			}
		}
	}
	c.resyncs.add(resync{partitions: partitionsThatMayHaveLostSockets(old, t, c.Router.Self())})
	if t.IsDegraded() || t.IsCutOff {
		c.setDegraded(true)
	}
}

// releaseLostPartitions makes the workers drop the entities that this node does not own any more, and notify the remaining entities of the
// new table.
func (c *Core) releaseLostPartitions(t *shard.Table, lost []uint16, nodesChanged bool) {
	c.partitionsLost.Add(float64(len(lost)))
	var stopped shard.PartitionSet // a partition that starts from the store is lost, even if this node gets it again
	for _, partition := range lost {
		stopped.Add(partition)
	}

	isOwned := func(partition uint16) bool {
		owner, _ := t.OwnerOf(partition)
		return owner == c.Router.Self() && !stopped.Has(partition)
	}
	c.Workers.Each(func(w *shard.Worker) {
		w.Release(isOwned, t.Has, nodesChanged, func(key string, partition uint16, s *state.Change) {
			c.Partitions.Put(key, partition, s.Sections())
		})
	}, func() { c.Partitions.Released(lost) })
}

// activateGainedPartitions builds the entities of partitions that this node has just gained. Their timers have to run, and a tally needs
// all players. It goes through the partitions of each worker one after the other. An entity that gets a message meanwhile is built at once.
// Rooms come first: a room that is not built yet delays all its members, but a player's entity delays only that player.
func (c *Core) activateGainedPartitions(t *shard.Table, change replica.TableChange, nodesChanged bool) {
	c.partitionsGained.Add(float64(len(change.Gained)))
	queues := make([][]uint16, c.Workers.Len())
	c.mu.Lock()
	for _, partition := range change.Lost {
		delete(c.building, partition)
	}
	for _, partition := range change.Gained {
		c.building[partition] = t.Term
		queues[int(partition)%len(queues)] = append(queues[int(partition)%len(queues)], partition)
	}
	c.mu.Unlock()

	done := func() {}
	if nodesChanged {
		done = c.beginFailoverGracePeriod(len(queues))
	}
	for _, partitions := range queues {
		c.activateRooms(partitions, func() { c.activatePlayers(partitions, t.Term, done) })
	}
}

// maxFailover is the longest grace period after a failover; see beginFailoverGracePeriod.
const maxFailover = time.Second

// beginFailoverGracePeriod delays the creation of new replicas and the push "degraded", because players are waiting for the entities of a
// lost node. The period lasts until workerDone has been called for each worker, and then as long again, for the calls that have piled up.
// With few entities it is over in milliseconds.
func (c *Core) beginFailoverGracePeriod(workerCount int) (workerDone func()) {
	began := time.Now()
	built := new(atomic.Int64)
	latest := new(began.Add(maxFailover))
	c.failoverEnd.Store(latest)
	return func() {
		if built.Add(1) == int64(workerCount) {
			c.failoverEnd.CompareAndSwap(latest, new(began.Add(min(2*time.Since(began), maxFailover))))
		}
	}
}

// After a failover, the clients that were connected to the lost node keep reconnecting for a while. That extends the grace period of
// beginFailoverGracePeriod, by at most maxResumeWave.
const (
	maxResumeWave = 10 * time.Second
	resumeWaveGap = 200 * time.Millisecond // without a resume: the wave is over
)

func (c *Core) isFailingOver() bool {
	end := c.failoverEnd.Load()
	if end == nil {
		return false
	}
	sinceEnd := time.Since(*end)
	return sinceEnd < 0 || sinceEnd < maxResumeWave && c.Gateway.HasResumedWithin(resumeWaveGap)
}

func isPlayerKey(key string) bool { return strings.HasPrefix(key, envelope.PlayerPrefix) }

func (c *Core) activateRooms(partitions []uint16, done func()) {
	if len(partitions) == 0 {
		done()
		return
	}

	rooms := c.Partitions.Keys(partitions[0], func(key string) bool { return !isPlayerKey(key) })
	c.Workers.Activate(rooms, func() { c.activateRooms(partitions[1:], done) })
}

// activatePlayers builds the player entities of partitions whose rooms are already built, and removes each finished partition from
// c.building.
func (c *Core) activatePlayers(partitions []uint16, term uint64, done func()) {
	if len(partitions) == 0 {
		done()
		return
	}

	c.Workers.Activate(c.Partitions.Keys(partitions[0], isPlayerKey), func() {
		c.mu.Lock()
		if c.building[partitions[0]] == term {
			delete(c.building, partitions[0])
		}
		c.mu.Unlock()
		c.activatePlayers(partitions[1:], term, done)
	})
}

// Building returns the partitions of this node whose entities are not all built yet.
func (c *Core) Building() map[uint16]bool {
	// Once a partition has been read from the store, all its entities are built or are waiting in the workers' mailboxes.
	partitions := c.Partitions.UnrestoredPartitions()
	c.mu.Lock()
	defer c.mu.Unlock()
	for partition := range c.building {
		partitions[partition] = true
	}
	for partition := range uint16(shard.Partitions) {
		if c.Workers.HasHeldPlayer(partition) {
			partitions[partition] = true
		}
	}
	return partitions
}

// runPeriodicChecks runs the periodic work of the gateway and the partitions, reports changes in load and store health to the consensus,
// and updates whether this node is degraded.
func (c *Core) runPeriodicChecks(now time.Time) {
	c.Gateway.Sweep(now)
	if entities := c.Partitions.Tick(now); entities != c.entities {
		c.entities = entities
		c.opt.Cluster.Submit(consensus.Load{Entities: entities})
	}

	if condition := c.StoreWriter.Condition(); condition != c.storeCondition {
		c.storeCondition = condition
		c.opt.Cluster.Submit(consensus.StoreHealth{Condition: condition})
	}

	c.early.deliverReadyOrExpire(c, now)

	c.installing.Lock()
	defer c.installing.Unlock()
	switch t := c.Router.Table(); {
	case c.Partitions.StoreFailure() != nil || c.StoreWriter.IsWriteOverdue():
		c.setDegraded(true)
	case c.IsDegraded() && !t.IsCutOff:
		c.setDegraded(t.IsDegraded() || !t.IsFullyReplicated())
	}
}

// setDegraded changes the state, and wakes broadcastDegradedStatusLoop.
func (c *Core) setDegraded(isDegraded bool) {
	if !isDegraded && c.IsDegraded() {
		c.recoveredAt.Store(new(time.Now()))
	}
	if c.degraded.Swap(isDegraded) != isDegraded {
		wait.TrySignal(c.degradedChanged)
	}
}

// broadcastDegradedStatusLoop tells the clients of this node when it becomes degraded, and when that ends. The gateway sends these pushes,
// not the players' entities, because a node that has just taken over a partition does not know yet which of its players are connected.
//
// It needs its own goroutine. Writing to all sockets can take a second, and the lease is not renewed while a table is being installed.
func (c *Core) broadcastDegradedStatusLoop(ctx context.Context) {
	awaitFailover := func() {
		for c.isFailingOver() && wait.Sleep(ctx, replica.SnapshotInterval) {
		}
	}

	for sched.Await(ctx.Done(), c.degradedChanged, nil) == sched.Received {
		awaitFailover()
		c.Gateway.SendAll(ctx, degradedPush(c.IsDegraded()), awaitFailover)
	}
}

func degradedPush(isDegraded bool) []byte {
	return wire.AppendPush(nil, "", 0, wire.EventDegraded, part.NewMap().Bool("on", isDegraded).Payload())
}

// cutOffPush tells a client that its offsets are valid on no other connection. The majority gives the same offsets to other pushes.
// It precedes all of those: a node takes no message from one that is cut off until it is cut off too.
var cutOffPush = wire.AppendPush(nil, "", 0, wire.EventDegraded, part.NewMap().Bool("on", true).Bool("cut_off", true).Payload())

// correctDegradedStatus pushes whether this node is degraded to a new connection whose client may assume otherwise. That happens in two
// cases. WELCOME has the status of the node that owns the player, which may recover later than this node, and no broadcast would then
// correct it. And a client that resumes may have missed the last broadcast.
func (c *Core) correctDegradedStatus(conn gateway.Conn, welcome wire.Welcome) {
	if c.isCutOff.Load() {
		conn.Send(cutOffPush)
		return
	}

	recoveredAt := c.recoveredAt.Load()
	mayHaveMissedRecovery := welcome.Resumed && recoveredAt != nil && time.Since(*recoveredAt) < c.opt.SessionTTL
	assumed := welcome.Degraded || mayHaveMissedRecovery && !c.IsDegraded()
	for assumed != c.IsDegraded() { // checks again, because a concurrent broadcast may overtake the push
		assumed = !assumed
		conn.Send(degradedPush(assumed))
	}
}
