// Package persist connects the entities of a node with its store.
package persist

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"gamed/internal/admin"
	"gamed/internal/config"
	"gamed/internal/replica"
	"gamed/internal/shard"
	"gamed/internal/state"
	"gamed/internal/store"
)

// Keeper connects the node's entities with the store. Changed entities go to the store through their outboxes (replica.Policy.Store). An
// entity that is not in memory is read from the store when its first message arrives (shard.Options.Load).
//
// There are two kinds of stores:
//   - All nodes share one database. Every node can read every entity there, so idle entities can leave memory.
//   - Each node has a file on its own disk. While the cluster runs, all entities are in the memory of their owners and copies. The files are
//     needed after a restart of the whole cluster, see disks.
type Keeper struct {
	n         Node
	log       *slog.Logger
	flushWait time.Duration
	store     store.Store
	*store.Queue
	disks *disks // nil: the store is shared
	term  uint64 // the largest term that the store knew at the start

	told *shard.Table // used by tick: the table by which the files know the partitions in safe
	safe shard.PartSet

	mu   sync.Mutex // guards the fields below
	lost shard.PartSet
}

// openWait is how long a node waits for its store at the start. After that it starts without the store and is degraded.
const openWait = 5 * time.Second

// Open opens the store that the configuration names. It returns nil when there is none.
func Open(cfg *config.Config, log *slog.Logger, reg prometheus.Registerer) (*Keeper, error) {
	ctx, cancel := context.WithTimeout(context.Background(), openWait)
	defer cancel()
	st, err := store.Open(ctx, cfg.Store, cfg.DataDir)
	if st == nil || err != nil {
		return nil, err
	}
	s := &Keeper{log: log, flushWait: max(openWait, cfg.DrainTimeout/4), store: st}
	last, err := st.Load(ctx, store.ClusterPart, "")
	switch {
	case errors.Is(err, store.ErrNewer):
		_ = st.Close()
		return nil, err
	case err != nil && !errors.Is(err, store.ErrNotFound):
		log.Error("the store does not answer: the node starts without it, and serves only who is in memory", "err", err)
	}
	s.term = last.Term
	s.Queue = store.NewQueue(st, store.Options{Log: log, Registerer: reg, Late: func(l store.Late) {
		if l.StoredTerm > l.Term {
			log.Warn("the store refused a state, because it has one of a newer owner", "key", l.Key, "term", l.Term, "stored_term", l.StoredTerm)
		}
	}})
	if !store.Shared(cfg.Store) {
		s.disks = newDisks(s)
	}
	return s, nil
}

// Shared implements core.Store.
func (s *Keeper) Shared() bool { return s.disks == nil }

// MinTerm returns the largest term that the store knew at the start. New tables must have larger terms.
func (s *Keeper) MinTerm() uint64 {
	if s == nil {
		return 0
	}
	return s.term
}

// Load implements shard.Options.Load.
func (s *Keeper) Load(part uint16, key string, done func(state.Sections, error)) bool {
	if s.n.Parts.Knows(key, part) {
		return false
	}
	if s.disks != nil {
		return s.disks.load(part, done)
	}
	s.Queue.Load(part, key, s.n.Router.Table().PartTerm[part], func(r store.Record, err error) {
		switch {
		case errors.Is(err, store.ErrNotFound):
			done(nil, nil)
		case err != nil:
			if errors.As(err, new(*store.DamagedError)) {
				s.log.Error("an entity cannot be read: it is refused until its record is replaced from a backup (gamed store import)", "key", key, "err", err)
			}
			done(nil, err)
		default:
			done(replica.Stored(&r))
		}
	})
	return true
}

// Bring reads an entity into memory before a merge. Without it, the merge would begin with an empty entity.
func (s *Keeper) Bring(key string) error {
	done := make(chan error, 1)
	begun := s.Load(shard.PartitionOf(key), key, func(sections state.Sections, err error) {
		if err == nil && sections != nil {
			err = s.n.Workers.Restore(key, sections)
		}
		done <- err
	})
	if !begun {
		return nil
	}
	return <-done
}

// Run writes and reads until ctx ends.
func (s *Keeper) Run(ctx context.Context) {
	if s == nil {
		return
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	if s.disks != nil {
		wg.Go(func() { s.disks.run(ctx) })
		wg.Go(func() { s.saveCopies(ctx) })
	}
	s.Queue.Run(ctx)
}

// copiesEvery is how often changed copies are given to the queue.
const copiesEvery = 200 * time.Millisecond

// saveCopies writes the copies that this node has for other owners to this node's disk.
func (s *Keeper) saveCopies(ctx context.Context) {
	tick := time.NewTicker(copiesEvery)
	defer tick.Stop()
	for ctx.Err() == nil {
		select {
		case <-tick.C:
		case <-ctx.Done():
		}
		s.n.Parts.SaveCopies(s.Queue)
	}
}

// Follow is called with each table before it takes effect. It
// looks for partitions that have lost their owner and all copies: these must be read from the store. This node may still have old copies
// of them, from a time when it owned the partition itself. The store's states are newer.
func (s *Keeper) Follow(old, t *shard.Table) {
	if s == nil || old.Term == 0 {
		return
	}
	var read shard.PartSet
	s.mu.Lock()
	for p := range uint16(shard.Partitions) {
		owner, _ := old.OwnerOf(p)
		switch next, _ := t.OwnerOf(p); {
		case !t.Has(owner) && !slices.ContainsFunc(old.CopiesOf(p), t.Has):
			s.lost.Add(p)
			read.Add(p)
		case next != s.n.Router.Self():
			s.lost.Remove(p)
		}
	}
	s.mu.Unlock()
	if s.disks != nil {
		s.disks.forget(&read)
	}
}

// Outdated reports whether the store has newer states of a partition than this node's copies. It is asked once, when this node becomes
// the owner.
func (s *Keeper) Outdated(part uint16) bool {
	if s == nil {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	was := s.lost.Has(part)
	s.lost.Remove(part)
	return was
}

// Installed is called with each table after it has taken effect.
func (s *Keeper) Installed(t *shard.Table) {
	if s == nil {
		return
	}
	s.Queue.Put(store.Record{Part: store.ClusterPart, Term: t.Term, State: []byte{}}, nil) // if the queue is full, the next table's term is saved
	if s.disks != nil {
		s.disks.kick()
	}
}

// Problems returns what is wrong with the store, for operators.
func (s *Keeper) Problems() (why []string) {
	if s == nil {
		return nil
	}
	if err := s.Queue.Failure(); err != nil {
		why = append(why, fmt.Sprintf("the store does not work, %d changed entities wait in memory: %v", s.Queue.Len(), err))
	}
	if s.disks != nil {
		why = append(why, s.disks.missing()...)
	}
	return why
}

// saver is an entity that can give its state to the store on request.
type saver interface{ Save(w *shard.Worker) }

// Collect makes all entities give their unsaved changes to the queue. It is called when the node stops.
func (s *Keeper) Collect() {
	if s == nil {
		return
	}
	done := make(chan struct{})
	s.n.Workers.Each(func(w *shard.Worker) {
		w.EachEntity(func(key string, _ shard.Entity) bool {
			w.With(key, func(e shard.Entity) {
				if x, ok := e.(saver); ok {
					x.Save(w)
				}
			})
			return true
		})
	}, func() { close(done) })
	select {
	case <-done:
	case <-time.After(openWait):
		s.log.Error("a worker is stuck: what its entities changed last may be missing in the store")
	}
}

// Close closes the store. A node that stops in order first writes everything that waits. Kill leaves the store as it is.
func (s *Keeper) Close(killed bool) (err error) {
	if s == nil {
		return nil
	}
	if !killed {
		ctx, cancel := context.WithTimeout(context.Background(), s.flushWait)
		defer cancel()
		err = s.Queue.Flush(ctx)
	}
	return errors.Join(err, s.store.Close())
}

// errNoStore is the answer to questions about the store of a node that has none of its own.
var errNoStore = fmt.Errorf("%w: this node has no store of its own", admin.ErrNotFound)

// Tick tells the nodes' disks which partitions are safe in memory: every copy that the table wants is complete.
func (s *Keeper) Tick() {
	if s == nil || s.disks == nil {
		return
	}
	t := s.n.Router.Table()
	if s.told != t {
		s.told, s.safe = t, shard.PartSet{}
	}
	roles, short, building := t.Roles(s.n.Router.Self()), t.Short(), s.n.Building()
	var fresh shard.PartSet
	for part := range uint16(shard.Partitions) {
		if roles[part] == shard.Owner && !s.safe.Has(part) && !short.Has(part) && !building[part] && !s.unread(part) {
			fresh.Add(part)
		}
	}
	if s.safe.AddAll(&fresh) {
		s.full(t, &fresh)
	}
}

// Node is what a Keeper needs of the rest of its node.
type Node struct {
	Router    *shard.Router
	Workers   *shard.Workers
	Parts     *replica.Partitions
	Building  func() map[uint16]bool
	WithTable func(t *shard.Table, f func()) bool
	// Ask calls Answer on a node, which may be this one, and decodes the result into out.
	Ask func(ctx context.Context, to shard.NodeID, what, arg string, out any) error
}

const queryTimeout = 2 * time.Second

// Attach must be called once, before the first table.
func (s *Keeper) Attach(n Node) {
	if s.n = n; !s.Shared() {
		n.Parts.KeepOnDisk()
	}
}
