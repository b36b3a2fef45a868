package persist

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"gamed/internal/admin"
	"gamed/internal/replica"
	"gamed/internal/shard"
	"gamed/internal/state"
	"gamed/internal/store"
)

// disks restores partitions from the files on the disks of several nodes. That is needed after a restart of the whole cluster, and when
// the owner and all copies of a partition have died at the same time.
//
// While a partition is safe, its owner and its copies have everything in memory, and the files are not used. Each time the copies become
// complete, all nodes write into their files which nodes these are (see safe).
//
// A new owner first asks whether any node has the partition in memory. If none has, it asks all nodes for their records and takes the
// newest state of each entity. It starts only when at least one of the nodes that are named in the newest file answers. Other nodes may
// have older states: players would find old accounts, or empty ones.
type disks struct {
	s    *Keeper
	wake chan struct{} // holds at most one token, which means: check for work

	mu      sync.Mutex // guards the fields below
	phase   [shard.Partitions]phase
	waiting map[uint16][]waitingLoad
	lacks   map[string]int // how many partitions wait, by the names of the nodes whose files they need
}

// phase says where the entities of a partition are.
type phase uint8

const (
	onDisk   phase = iota // perhaps only in the files: the owner must look there
	inMemory              // the owner has read them, the copies may not have them yet
	safe                  // the owner and the copies have them
)

// waitingLoad is a message's request for an entity whose partition has not been read yet.
type waitingLoad struct {
	since time.Time
	done  func(state.Sections, error)
}

// How often the node looks for partitions whose files are missing, and how long messages wait for their partition.
const (
	disksEvery = 250 * time.Millisecond
	disksWait  = 3 * time.Second
)

func newDisks(s *Keeper) *disks {
	return &disks{s: s, wake: make(chan struct{}, 1), waiting: map[uint16][]waitingLoad{}}
}

// load implements shard.Options.Load. If the entity's partition has not been read yet, the entity's messages have to wait for that.
func (d *disks) load(part uint16, done func(state.Sections, error)) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.phase[part] != onDisk {
		return false
	}
	d.waiting[part] = append(d.waiting[part], waitingLoad{time.Now(), done})
	d.kick()
	return true
}

func (d *disks) kick() {
	select {
	case d.wake <- struct{}{}:
	default:
	}
}

// forget notes that some entities of these partitions may not be in memory any more.
func (d *disks) forget(parts *shard.PartSet) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for p := range uint16(shard.Partitions) {
		if parts.Has(p) {
			d.phase[p] = onDisk
		}
	}
}

// holders is the content of a partition's own record: which nodes had all of the partition.
type holders struct {
	Term  uint64
	Count uint64
	Nodes []string
}

// before reports whether o is newer than h.
func (h *holders) before(o *holders) bool {
	return h.Term < o.Term || h.Term == o.Term && h.Count < o.Count
}

// safe notes that the owner and the copies in table t have everything of these partitions in memory. It also writes the names of these
// nodes into this node's file.
func (d *disks) safe(t *shard.Table, parts *shard.PartSet) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for p := range uint16(shard.Partitions) {
		if !parts.Has(p) {
			continue
		}
		d.phase[p] = safe
		h := holders{Term: t.PartTerm[p], Count: t.Term}
		if n, ok := t.OwnerOf(p); ok {
			h.Nodes = append(h.Nodes, n.Name)
		}
		for _, n := range t.CopiesOf(p) {
			h.Nodes = append(h.Nodes, n.Name)
		}
		d.s.Queue.Put(store.Record{Part: p, Term: h.Term, Count: h.Count, State: []byte(strings.Join(h.Nodes, " "))}, nil) // if the queue is full, the next table writes it
	}
}

// full is called when the copies of partitions that this node owns are complete. It tells all nodes to write that into their files.
func (s *Keeper) full(t *shard.Table, parts *shard.PartSet) {
	if s == nil || s.disks == nil {
		return
	}
	d := s.disks
	d.safe(t, parts)
	arg, _ := json.Marshal(tableParts{t.Hash, parts}) // cannot fail
	for _, id := range t.Nodes {
		if id != s.n.Router.Self() {
			go func() {
				ctx, cancel := context.WithTimeout(context.Background(), queryTimeout)
				defer cancel()
				_ = s.n.Ask(ctx, id, "safe", string(arg), nil) // a node that misses this asks when it becomes the owner of the partition
			}()
		}
	}
}

// unread reports whether the entities of a partition that this node owns still have to be read from the files.
func (s *Keeper) unread(part uint16) bool {
	if s == nil || s.disks == nil {
		return false
	}
	s.disks.mu.Lock()
	defer s.disks.mu.Unlock()
	return s.disks.phase[part] == onDisk
}

// tableParts names partitions in a question about the files. Table is the hash of the asking node's table.
type tableParts struct {
	Table uint64
	Parts *shard.PartSet
}

// run reads the partitions that this node owns and that no node has in memory.
func (d *disks) run(ctx context.Context) {
	tick := time.NewTicker(disksEvery)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			d.expire(0)
			return
		case <-d.wake:
		case <-tick.C:
		}
		if err := d.look(ctx); err != nil && ctx.Err() == nil {
			d.s.log.Debug("partitions are not read from the nodes' files yet", "err", err)
		}
		d.expire(disksWait)
	}
}

// expire refuses messages that have waited at least this long for their partition.
func (d *disks) expire(after time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for p, list := range d.waiting {
		n := 0
		for n < len(list) && time.Since(list[n].since) >= after {
			list[n].done(nil, errNotRead)
			n++
		}
		if d.waiting[p] = list[n:]; n == len(list) {
			delete(d.waiting, p)
		}
	}
}

// errNotRead refuses messages whose partition could not be read in time. The client may try again.
var errNotRead = fmt.Errorf("%w: the nodes that have the partition on disk are not back yet", store.ErrUnavailable)

// wanted returns the partitions that have to be read.
func (d *disks) wanted(t *shard.Table) (parts shard.PartSet) {
	away := d.s.n.Building()
	d.mu.Lock()
	defer d.mu.Unlock()
	for p := range uint16(shard.Partitions) {
		if owner, ok := t.OwnerOf(p); ok && owner == d.s.n.Router.Self() && d.phase[p] == onDisk && !away[p] {
			parts.Add(p)
		}
	}
	return parts
}

// look asks all nodes what they know about the wanted partitions, and reads those whose files are there.
func (d *disks) look(ctx context.Context) error {
	n := d.s.n
	t := n.Router.Table()
	parts := d.wanted(t)
	if parts.Empty() {
		d.mu.Lock()
		d.lacks = nil
		d.mu.Unlock()
		return nil
	}
	arg, _ := json.Marshal(tableParts{t.Hash, &parts}) // cannot fail
	known := map[string]*diskAnswer{}
	for _, id := range t.Nodes {
		var a diskAnswer
		ctx, cancel := context.WithTimeout(ctx, queryTimeout)
		err := n.Ask(ctx, id, "disk", string(arg), &a)
		cancel()
		if err != nil && !errors.Is(err, admin.ErrNotFound) { // ErrNotFound: that node has no file
			return err
		}
		known[id.Name] = &a
	}
	var old, empty, read shard.PartSet // old: in the memory of another node; empty: in no file; read: in the files
	lacks := map[string]int{}
	for p := range uint16(shard.Partitions) {
		if !parts.Has(p) {
			continue
		}
		var last holders
		inMemory := false
		for _, a := range known {
			inMemory = inMemory || a.Safe.Has(p)
			if h, ok := a.Held[p]; ok && last.before(&h) {
				last = h
			}
		}
		switch {
		case inMemory:
			old.Add(p)
		case last.Nodes == nil:
			empty.Add(p)
		case slices.ContainsFunc(last.Nodes, func(name string) bool { return known[name] != nil || name == store.AnyNode }):
			read.Add(p)
		default:
			slices.Sort(last.Nodes)
			lacks[strings.Join(last.Nodes, " or ")]++
		}
	}
	d.mu.Lock()
	d.lacks = lacks
	d.mu.Unlock()
	if err := d.take(t, &old, nil); err != nil {
		return err
	}
	if err := d.take(t, &empty, nil); err != nil {
		return err
	}
	return d.read(ctx, t, &read)
}

// atOnce is how many partitions are read at the same time. While they are read, their entities are in memory twice.
const atOnce = 64

// read loads partitions from the files of all nodes into memory.
func (d *disks) read(ctx context.Context, t *shard.Table, parts *shard.PartSet) error {
	var some shard.PartSet
	n, entities := 0, 0
	for p := range uint16(shard.Partitions) {
		if parts.Has(p) {
			some.Add(p)
			n++
		}
		if n == atOnce || p == shard.Partitions-1 && n > 0 {
			newest := map[string]store.Record{}
			for _, id := range t.Nodes {
				if err := d.fetch(ctx, id, &some, newest); err != nil && !errors.Is(err, admin.ErrNotFound) {
					return err
				}
			}
			if err := d.take(t, &some, newest); err != nil {
				return err
			}
			entities += len(newest)
			some, n = shard.PartSet{}, 0
			d.s.log.Info("entities are read from the nodes' disks", "entities", entities, "partitions_done", int(p)+1, "of", shard.Partitions)
		}
	}
	return nil
}

// take creates entities from the records, if this node still owns the partitions, and releases the messages that waited for them.
func (d *disks) take(t *shard.Table, parts *shard.PartSet, records map[string]store.Record) error {
	if !d.s.n.WithTable(t, func() { d.restore(t, parts, records) }) {
		return errors.New("the table has changed")
	}
	return nil
}

func (d *disks) restore(t *shard.Table, parts *shard.PartSet, records map[string]store.Record) {
	n := d.s.n
	for key, r := range records {
		sections, err := replica.Stored(&r)
		if err == nil {
			err = n.Workers.Restore(key, sections) // if the entity is in memory already, that state is newer and stays
		}
		if err == nil {
			err = n.Workers.Tell(key, func(w *shard.Worker, e shard.Entity) {
				if e != nil {
					e.Rebase(w, t.Has) // the sockets that the state names were closed when their nodes stopped
				}
			})
		}
		if err != nil {
			d.s.log.Error("an entity from the disk is not restored", "key", key, "err", err)
		}
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	for p := range uint16(shard.Partitions) {
		if parts.Has(p) {
			d.phase[p] = inMemory
			for _, l := range d.waiting[p] {
				l.done(nil, nil) // the worker handles this after Restore
			}
			delete(d.waiting, p)
		}
	}
}

// missing says which nodes the partitions wait for, for operators.
func (d *disks) missing() (why []string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for nodes, parts := range d.lacks {
		why = append(why, fmt.Sprintf("%d partitions wait for node %s, which has them on disk", parts, nodes))
	}
	slices.Sort(why)
	return why
}
