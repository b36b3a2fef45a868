package persist

import (
	"context"
	"errors"
	"slices"
	"time"

	"gamed/internal/admin"
	"gamed/internal/shard"
	"gamed/internal/store"
)

// peer is the file of another node. Each has a queue of its own, so a full disk holds up only the partitions that are on it.
type peer struct {
	f     *files
	id    shard.NodeID
	queue *store.Queue
	stop  context.CancelFunc // nil: the queue does not run yet
}

func newPeer(f *files, id shard.NodeID) *peer {
	p := &peer{f: f, id: id}
	p.queue = store.NewQueue(p, store.Options{Late: f.k.refused})
	return p
}

// recheckEvery is how often a write to a silent node checks whether it is still needed.
const recheckEvery = 20 * time.Millisecond

// Save implements store.Writer. It waits for a node that cannot be reached. If the node has died, it is soon off the lists of holders, and
// the write is complete without it. So a crash does not make durable commands fail.
func (p *peer) Save(ctx context.Context, batch []store.Record) ([]store.Late, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type result struct {
		late []store.Late
		err  error
	}
	var done chan result
	tick := time.NewTicker(recheckEvery)
	defer tick.Stop()
	for {
		needed, moved := p.needs(batch)
		if !needed {
			return moved, nil
		}
		if done == nil {
			done = make(chan result, 1)
			go func(done chan<- result) {
				late, err := p.f.send(ctx, p.id, askSave, batch)
				if errors.Is(err, admin.ErrUnavailable) {
					time.Sleep(recheckEvery)
				}
				done <- result{late, err}
			}(done)
		}
		select {
		case r := <-done:
			if done = nil; !errors.Is(r.err, admin.ErrUnavailable) {
				return r.late, r.err
			}
		case <-tick.C:
		case <-ctx.Done():
			return nil, errors.New("the node does not answer")
		}
	}
}

// needs reports whether the node must still get a batch. If not, moved has the records of partitions that have another owner by now: these
// must not count as saved.
func (p *peer) needs(batch []store.Record) (needed bool, moved []store.Late) {
	p.f.mu.RLock()
	defer p.f.mu.RUnlock()
	member := slices.Contains(p.f.nodes, p.id)
	for _, r := range batch {
		o := p.f.owned[r.Part]
		if o.writesTo(p.id) || o == nil && member {
			return true, nil
		}
		if o == nil {
			moved = append(moved, store.Late{Record: r})
		}
	}
	return false, moved
}
