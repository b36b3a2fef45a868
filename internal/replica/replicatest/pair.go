// Package replicatest gives tests of an entity a real owner and a real copy, without a network between them.
//
//	pair := replicatest.NewPair(key, store.InMemory, leave, workers.Committed)
//	policy := &replica.Policy{Router: router, Partitions: pair.Owner}
//	pair.Mute(true) // the copy confirms nothing, so the entity's replies are held
package replicatest

import (
	"sync"

	"gamed/internal/envelope"
	"gamed/internal/replica"
	"gamed/internal/shard"
	"gamed/internal/store"
	"gamed/internal/store/state"
)

// Pair is two nodes: the owner of all partitions, and a node with a copy of one key's partition. It works on goroutines that exit when
// nothing is left to do.
type Pair struct {
	Owner, Copy *replica.Partitions

	running sync.Mutex // held while steps run, so that they keep their order
	mu      sync.Mutex // guards what follows
	steps   []func()
	muted   bool
	bytes   int
}

// NewPair returns a pair. With the key "", no partition has a copy. With a store, the caller runs a replica.StoreWriter. leave and whole
// are the SendCommitted and ReadWholeState of replica.PartitionsOptions.
func NewPair(key string, kind store.Kind, leave func(*envelope.Envelope, shard.NodeID), whole func(string, func(*state.Change))) *Pair {
	p := &Pair{}
	t := shard.TableOf(1, shard.NodeID{Name: "owner", Boot: 1}, shard.NodeID{Name: "copy", Boot: 2})
	for partitionID := range t.Assignments {
		if line := &t.Assignments[partitionID]; key == "" || partitionID != int(shard.PartitionOf(key)) {
			line.Replicas = line.Replicas[:1]
		}
	}

	node := func(self shard.NodeID, other **replica.Partitions) *replica.Partitions {
		return replica.NewPartitions(replica.PartitionsOptions{Self: self, Store: kind, SendCommitted: leave, ReadWholeState: whole,
			HasSendCapacity: func(shard.NodeID) bool { return true },
			Wake:            func() { p.queueStep(func() { p.Owner.SendSnapshots() }) },
			Send: func(_ shard.NodeID, e *envelope.Envelope) error {
				var sent envelope.Envelope
				encoded := e.Append(nil)
				p.mu.Lock()
				p.bytes += len(encoded)
				p.mu.Unlock()
				err := sent.Decode(encoded)
				p.queueStep(func() { (*other).Receive(self, &sent) })
				return err
			}})
	}

	p.Owner, p.Copy = node(t.Nodes[0], &p.Copy), node(t.Nodes[1], &p.Owner)
	p.Copy.Install(t)
	p.Owner.Install(t)
	p.runQueuedSteps()
	return p
}

// Bytes returns the number of bytes that the two nodes have exchanged.
func (p *Pair) Bytes() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.bytes
}

// Mute holds back all messages between the two, or lets them pass again.
func (p *Pair) Mute(on bool) {
	p.mu.Lock()
	p.muted = on
	p.mu.Unlock()
	p.runQueuedSteps()
}

func (p *Pair) queueStep(step func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.steps = append(p.steps, step)
	if len(p.steps) == 1 {
		go p.runQueuedSteps()
	}
}

func (p *Pair) runQueuedSteps() {
	p.running.Lock()
	defer p.running.Unlock()
	for {
		p.mu.Lock()
		if p.muted || len(p.steps) == 0 {
			p.mu.Unlock()
			return
		}
		step := p.steps[0]
		p.steps = p.steps[1:]
		p.mu.Unlock()
		step()
	}
}
