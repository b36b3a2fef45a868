// Package persist connects the entities of a node with its store: it saves them, loads them, and brings them back after a restart.
//
//	k, err := persist.Open(cfg, log, reg) // nil with --store mem
//	k.Attach(node)
//	go k.Run(ctx)
//	k.Follow(old, table)                  // before each table takes effect
//	k.Put(record, saved)                  // an entity has changed
//	k.Load(17, "player/ann", done)        // a message has come for an entity that is not in memory
//	k.Collect()                           // the node stops
//	err = k.Close(false)
//
// The store is a database that all nodes share, or a file on each node. The type files makes the files behave like one database, so the
// rest of gamed does not know the difference. docs/adr/0039-files-as-one-store.md has the reasons.
package persist

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"gamed/internal/config"
	"gamed/internal/replica"
	"gamed/internal/shard"
	"gamed/internal/state"
	"gamed/internal/store"
)

// Keeper is a node's way to the store. It implements core.Store. Any goroutine may call its methods. Those that package node calls do
// nothing on a nil Keeper.
type Keeper struct {
	n         Node
	log       *slog.Logger
	store     store.Store
	queue     *store.Queue
	files     *files // nil: the store is shared
	eager     bool
	flushWait time.Duration
	started   uint64 // the largest term that the store knew at the start

	silent map[shard.NodeID]silence // used by Tick alone; nil: no node that is cut off can write larger terms unnoticed

	floor   atomic.Uint64                   // see Floor
	fenced  [shard.Partitions]atomic.Uint64 // the store refuses owners up to this term
	shutOut atomic.Bool                     // the store has refused this node for longer than tableWait
	damaged atomic.Pointer[string]          // key of the last entity that could not be read

	mu        sync.Mutex    // guards the fields below
	lost      shard.PartSet // partitions whose owner and copies are all gone
	restoring shard.PartSet // partitions whose owner has not finished restore, as far as this node knows
	table     uint64        // hash of the last table given to Follow
	filled    filledReport
	movedAway [shard.Partitions]uint64 // this node's last term as owner that ended with a planned move
	late      map[string]*lateWrite    // by key
}

// Node is what a Keeper needs of the rest of its node.
type Node struct {
	Router  *shard.Router
	Workers *shard.Workers
	Parts   *replica.Partitions
	// WithTable calls f if t is the present table, and lets no other table take effect meanwhile.
	WithTable func(t *shard.Table, f func()) bool
	// Ask calls Answer on a node, which may be this one, and decodes the result into out. what is always Query; arg may be binary.
	Ask func(ctx context.Context, to shard.NodeID, what, arg string, out any) error
	// Conflict adds a state that the store has refused to the conflict log.
	Conflict func(key string, s state.Sections, why string)
}

// openWait is how long a node waits for its store at the start. After that it starts without a database and is degraded.
const openWait = 5 * time.Second

// Open opens the store that the configuration names. It returns nil when there is none.
func Open(cfg *config.Config, log *slog.Logger, reg prometheus.Registerer) (*Keeper, error) {
	ctx, cancel := context.WithTimeout(context.Background(), openWait)
	defer cancel()
	st, err := store.Open(ctx, cfg.Store, cfg.DataDir)
	if st == nil || err != nil {
		return nil, err
	}
	last, err := st.Load(ctx, store.ClusterPart, "")
	switch {
	case errors.Is(err, store.ErrNewer):
		return nil, errors.Join(err, st.Close())
	case err != nil && !errors.Is(err, store.ErrNotFound):
		log.Error("the store does not answer: the node starts without it, and serves only entities that are in memory", "err", err)
	}
	k := &Keeper{log: log, store: st, started: last.Term, eager: cfg.Restore == "eager", flushWait: max(openWait, cfg.DrainTimeout/4), late: map[string]*lateWrite{}}
	if !store.Shared(cfg.Store) {
		if cfg.Policy != "quorum" {
			k.silent = map[shard.NodeID]silence{}
		}
		if k.files, err = openFiles(k, cfg.Node); err != nil {
			return nil, errors.Join(err, st.Close())
		}
	}
	k.queue = store.NewQueue(st, store.Options{Log: log, Registerer: reg, Late: func(l store.Late) {
		if k.files == nil { // a file gets old records all the time, when files are merged. There the other nodes refuse an old owner
			k.refused(l)
		}
	}})
	return k, nil
}

// Kind names the kind of store, or is "" without one. A node with another kind would not find the idle accounts, and serve empty ones.
func (k *Keeper) Kind() string {
	switch {
	case k == nil:
		return ""
	case k.files != nil:
		return "files"
	}
	return "database"
}

// Attach must be called once, before Run and the first table.
func (k *Keeper) Attach(n Node) { k.n = n }

// Put implements replica.Saver.
func (k *Keeper) Put(r store.Record, saved func()) bool {
	if k.files != nil {
		return k.files.put(r, saved)
	}
	return k.queue.Put(r, saved)
}

// Has implements replica.Saver.
func (k *Keeper) Has(part uint16, key string) bool {
	k.mu.Lock()
	restoring := k.restoring.Has(part) // restore may hold an older record of the entity, and would build it from that
	k.mu.Unlock()
	return restoring || k.queue.Has(part, key) || k.files != nil && k.files.has(part, key) || k.isFenced(part)
}

// Ready implements replica.Saver.
func (k *Keeper) Ready(part uint16) error {
	if k.shutOut.Load() && k.isFenced(part) { // in a planned move the table follows in a moment, and the call goes to the next owner
		return errFenced
	}
	if err := k.queue.Ready(); err != nil || k.files == nil {
		return err
	}
	return k.files.ready(part)
}

// Load implements shard.Options.Load.
func (k *Keeper) Load(part uint16, key string, done func(state.Sections, error)) bool {
	if k.n.Parts.Knows(key, part) {
		return false
	}
	loaded := func(r store.Record, err error) { done(k.decode(key, &r, err)) }
	if k.files != nil {
		k.files.load(part, key, loaded)
	} else {
		k.queue.Load(part, key, k.n.Router.Table().PartTerm[part], loaded)
	}
	return true
}

// decode returns the state in the result of a load, or nil if the entity has none.
func (k *Keeper) decode(key string, r *store.Record, err error) (s state.Sections, _ error) {
	switch {
	case errors.Is(err, store.ErrNotFound), err == nil && len(r.State) == 0:
		return s, nil
	case err == nil:
		s, err = replica.Stored(r)
	case !errors.As(err, new(*store.DamagedError)):
		return nil, err
	}
	last := k.damaged.Load()
	switch known := last != nil && *last == key; {
	case err == nil && known:
		k.damaged.Store(nil)
	case err != nil && !known:
		k.damaged.Store(&key)
		k.log.Error("an entity cannot be read: it is refused until its record is replaced", "key", key, "err", err)
		if k.files != nil {
			k.files.repair(shard.PartitionOf(key))
		}
	}
	return s, err
}

// Bring implements core.Store.
func (k *Keeper) Bring(key string) error {
	part := shard.PartitionOf(key)
	if err := k.Ready(part); err != nil { // a repeated durable command would be refused, and so become a conflict
		return err
	}
	term, done := k.n.Router.Table().PartTerm[part], make(chan error, 1)
	begun := k.Load(part, key, func(s state.Sections, err error) {
		if err == nil && s != nil {
			err = k.build(key, s, term)
		}
		done <- err
	})
	if !begun {
		return nil
	}
	select {
	case err := <-done:
		return err
	case <-time.After(openWait):
		return store.ErrUnavailable
	}
}

// Run writes and reads until ctx ends.
func (k *Keeper) Run(ctx context.Context) {
	if k == nil {
		return
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	if k.files != nil {
		wg.Go(func() { k.files.run(ctx) })
	}
	wg.Go(func() { repeat(ctx, nil, k.restore) })
	wg.Go(func() { repeat(ctx, nil, k.watchRestore) })
	wg.Go(func() { repeat(ctx, nil, k.raiseTerms()) })
	k.queue.Run(ctx)
}

// lookEvery is how often unfinished work is tried again.
const lookEvery = 100 * time.Millisecond

// signal wakes a loop. It has room for one token.
type signal chan struct{}

func (s signal) send() {
	select {
	case s <- struct{}{}:
	default:
	}
}

// repeat calls f every lookEvery and after each signal, until ctx ends.
func repeat(ctx context.Context, wake signal, f func(context.Context)) {
	tick := time.NewTicker(lookEvery)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-wake:
		case <-tick.C:
		}
		f(ctx)
	}
}

// Follow must be called with each table, in order, before the table takes effect.
func (k *Keeper) Follow(old, t *shard.Table) {
	if k == nil {
		return
	}
	k.queue.Put(store.Record{Part: store.ClusterPart, Term: t.Term, State: []byte{}}, nil) // if the queue is full, the next table's term is saved
	was, is, follows := old.Roles(k.n.Router.Self()), t.Roles(k.n.Router.Self()), t.Follows(old)
	k.mu.Lock()
	k.table = t.Hash
	for p := range uint16(shard.Partitions) {
		owner, _ := old.OwnerOf(p)
		k.lost.Remove(p)
		lost := !t.Has(owner) && !slices.ContainsFunc(old.CopiesOf(p), t.Has)
		if lost && is[p] == shard.Owner {
			k.lost.Add(p)
		}
		if lost || was[p] == shard.Nothing {
			k.restoring.Add(p)
		}
		if follows && was[p] == shard.Owner && is[p] >= shard.Copy && t.PartTerm[p] != old.PartTerm[p] {
			k.movedAway[p] = old.PartTerm[p]
		}
	}
	k.mu.Unlock()
	if k.files != nil {
		k.files.follow(old, t)
	}
}

// Outdated implements core.Store. If the owner and all copies are gone, this node may still have states from a time when it had the
// partition itself. The store's states are newer.
func (k *Keeper) Outdated(part uint16) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.lost.Has(part)
}

// filledReport names partitions whose filling node has all entities that are in memory.
type filledReport struct {
	table  uint64
	parts  shard.PartSet
	report func(table uint64, parts shard.PartSet)
}

// Filled implements core.Store.
func (k *Keeper) Filled(table uint64, parts shard.PartSet, report func(table uint64, parts shard.PartSet)) {
	k.mu.Lock()
	if k.filled.table != table || k.filled.report == nil {
		k.filled = filledReport{table: table, report: report}
	}
	k.filled.parts.AddAll(&parts)
	k.mu.Unlock()
	k.reportFilled()
}

// reportFilled passes on the reports that need not wait any longer. A partition does not move while it is restored, because the next owner
// would read it again. But a database that is down must not keep the cluster from making copies.
func (k *Keeper) reportFilled() {
	works := k.queue.Failure() == nil
	k.mu.Lock()
	defer k.mu.Unlock()
	var ready shard.PartSet
	for p := range each(k.filled.parts) {
		waits := works && k.restoring.Has(p)
		if k.files != nil && k.files.mayMove(p, waits) || k.files == nil && !waits {
			ready.Add(p)
			k.filled.parts.Remove(p)
		}
	}
	if !ready.Empty() {
		k.filled.report(k.filled.table, ready)
	}
}

// Tick must be called about ten times a second. It does not block.
func (k *Keeper) Tick() {
	if k == nil {
		return
	}
	k.reportFilled()
	k.judgeLate(time.Now())
	if k.silent != nil {
		k.outrankSilent(k.n.Router.Table(), time.Now())
	}
	if k.files != nil {
		k.files.expire(time.Now())
	}
}

// IsDown implements core.Store.
func (k *Keeper) IsDown() bool { return k.queue.Failure() != nil || k.files != nil && k.files.isDown() }

// Problems returns what is wrong with the store, for operators.
func (k *Keeper) Problems() (why []string) {
	if k == nil {
		return nil
	}
	if err := k.queue.Ready(); err != nil {
		why = append(why, fmt.Sprintf("the store does not work, %d changed entities wait in memory: %v", k.queue.Len(), err))
	}
	if key := k.damaged.Load(); key != nil {
		why = append(why, "the stored record of "+*key+" is damaged: see gamed store check")
	}
	if parts, _ := k.fencedParts(k.n.Router.Table()); parts > 0 {
		why = append(why, fmt.Sprintf("the store knows a newer owner of %d partitions: their changes wait in memory", parts))
	}
	if k.files != nil {
		why = append(why, k.files.problems()...)
	}
	return why
}

// Collect gives all unsaved changes to the queue, and makes every later change go there at once. Call it when the node stops, before its
// workers do. It waits for them for 5 s at most.
func (k *Keeper) Collect() {
	if k == nil {
		return
	}
	k.n.Parts.SaveAll(k)
	done := make(chan struct{})
	k.n.Workers.Each(func(w *shard.Worker) {
		w.EachEntity(func(key string, _ shard.Entity) bool {
			w.With(key, func(e shard.Entity) { e.(interface{ Save(*shard.Worker) }).Save(w) })
			return true
		})
	}, func() { close(done) })
	select {
	case <-done:
	case <-time.After(openWait):
		k.log.Error("a worker is stuck: what its entities changed last may be missing in the store")
	}
	k.n.Parts.SaveAll(k) // the entities that workers have released meanwhile
}

// Close closes the store, after Run has returned. Unless killed is set, it first writes everything that waits.
func (k *Keeper) Close(killed bool) (err error) {
	if k == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), k.flushWait)
	defer cancel()
	if !killed {
		err = k.queue.Flush(ctx)
	}
	closed := make(chan error, 1)
	go func() { closed <- k.store.Close() }()
	select {
	case last := <-closed:
		return errors.Join(err, last)
	case <-ctx.Done():
		return errors.Join(err, errors.New("the store was not closed in time"))
	}
}

// each iterates over the partitions of a set.
func each(parts shard.PartSet) func(yield func(uint16) bool) {
	return func(yield func(uint16) bool) {
		for p := range uint16(shard.Partitions) {
			if parts.Has(p) && !yield(p) {
				return
			}
		}
	}
}
