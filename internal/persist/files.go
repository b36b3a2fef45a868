package persist

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"gamed/internal/shard"
	"gamed/internal/store"
)

// files makes the files of all nodes behave like one store. The owner of a partition does all the work, by four rules:
//
//  1. It writes each record to its own file and to those of the copies and the filling node. A record is saved when all have it.
//  2. It sends its older records to each new node (merge.go). That node's file is then complete, and the node is a holder.
//  3. It writes the list of holders to all files (holders.go). A holder that has left gets every record until that is done. So each
//     file in the newest list has everything that was ever saved.
//  4. An owner that is no holder asks all nodes for the newest list, and merges the holders' files into its own before it loads anything.
//
// The newer record always wins, and a removed entity leaves an empty record. So files can be merged in any order, however old they are.
type files struct {
	k                *Keeper
	toMerge, toNames signal

	mu       sync.RWMutex // guards the fields below; Keeper.mu is locked first
	nodes    []shard.NodeID
	owned    [shard.Partitions]*owned // nil: another node owns it
	lists    [shard.Partitions]list   // as in this node's file
	complete shard.PartSet            // this node is a holder, and has got every record since it became one
	unmerged shard.PartSet            // this node was a holder before it started, and no owner has merged its file since
	peers    map[shard.NodeID]*peer
	givenUp  map[shard.NodeID]bool // holders that an operator gave up with gamed forget
	coming   map[uint64]*coming
}

// phase says how far an owner is with a partition.
type phase uint8

const (
	closed phase = iota // the owner's file may lack records: loads wait
	merged              // the file is complete, and the list of holders has to say so
	open
	doubted // a node has come whose file knows a newer owner: loads wait until that file is merged
)

// owned is what the owner knows of a partition.
type owned struct {
	phase     phase
	term      uint64
	followers []shard.NodeID // the copies and the filling node
	departed  int            // counts followers that have left; one that comes back has missed records
	holders   []shard.NodeID // the followers whose files are complete
	listed    []shard.NodeID // all nodes that the newest list in any file may name
	list      list           // the last one made
	told      []shard.NodeID // the nodes that have it
	sources   []shard.NodeID // nodes whose files may have newer records than the owner's
	awaited   []shard.NodeID // while closed: the last holders, if none of them is back
	waiting   []waitingLoad
}

// writesTo reports whether another node must get the partition's records.
func (o *owned) writesTo(id shard.NodeID) bool {
	return o != nil && (slices.Contains(o.followers, id) || slices.Contains(o.listed, id))
}

// waitingLoad is a load for a partition that is not open yet.
type waitingLoad struct {
	since time.Time
	key   string
	done  func(store.Record, error)
}

// loadWait is how long a load waits for its partition.
const loadWait = 3 * time.Second

var errClosed = fmt.Errorf("%w: the nodes that have the partition on disk are not back yet", store.ErrUnavailable)

func (f *files) self() shard.NodeID { return f.k.n.Router.Self() }

// follow adopts a table.
func (f *files) follow(old, t *shard.Table) {
	was, is, follows := old.Roles(f.self()), t.Roles(f.self()), t.Follows(old)
	f.mu.Lock()
	defer f.mu.Unlock()
	f.nodes = t.Nodes
	for p := range uint16(shard.Partitions) {
		if is[p] < was[p] && is[p] < shard.Copy || !follows && is[p] < shard.Copy {
			f.complete.Remove(p)
		}
		o := f.owned[p]
		if is[p] != shard.Owner {
			if o != nil {
				o.refuse(len(o.waiting))
			}
			f.owned[p] = nil
			continue
		}
		if o == nil {
			o = &owned{}
			if f.owned[p] = o; was[p] == shard.Copy && f.complete.Has(p) {
				o.phase, o.listed, o.holders = open, slices.Clone(f.lists[p].Nodes), common(f.lists[p].Nodes, t.CopiesOf(p))
			}
		}
		followers := t.CopiesOf(p)
		if id, ok := t.FillingOf(p); ok {
			followers = append(followers, id)
		}
		o.departed += len(o.followers) - len(common(o.followers, followers))
		o.term, o.followers = t.PartTerm[p], followers
		o.holders, o.told, o.sources = common(o.holders, followers), common(o.told, t.Nodes), common(o.sources, t.Nodes)
		for _, id := range slices.Concat(followers, o.listed) {
			if f.peers[id] == nil && id != f.self() {
				f.peers[id] = newPeer(f, id)
			}
		}
	}
	f.toNames.send()
	f.toMerge.send()
}

// common returns the nodes of a that are also in b, in a new slice.
func common(a, b []shard.NodeID) []shard.NodeID {
	return slices.DeleteFunc(slices.Clone(a), func(id shard.NodeID) bool { return !slices.Contains(b, id) })
}

// with appends the nodes that a does not have yet.
func with(a []shard.NodeID, more ...shard.NodeID) []shard.NodeID {
	for _, id := range more {
		if !slices.Contains(a, id) {
			a = append(a, id)
		}
	}
	return a
}

// queues appends the queues of the other files that get the records of a partition. mu is held.
func (f *files) queues(dst []*store.Queue, part uint16) []*store.Queue {
	o := f.owned[part]
	if o == nil {
		return dst
	}
	for _, ids := range [...][]shard.NodeID{o.followers, o.listed} {
		for _, id := range ids {
			if p := f.peers[id]; p != nil && !slices.Contains(dst, p.queue) {
				dst = append(dst, p.queue)
			}
		}
	}
	return dst
}

// isListed reports whether a restart would look into this node's file for a partition that it owns. Before that, nothing counts as saved.
// mu is held.
func (f *files) isListed(part uint16) bool {
	return f.owned[part] != nil && slices.Contains(f.owned[part].listed, f.self())
}

// put queues a record for all files of its partition, see store.Queue.Put.
func (f *files) put(r store.Record, saved func()) bool {
	if r.State == nil {
		r.State = []byte{}
	}
	f.mu.RLock()
	defer f.mu.RUnlock()
	var room [8]*store.Queue
	queues := append(f.queues(room[:0], r.Part), f.k.queue)
	var one func()
	if saved != nil && f.isListed(r.Part) {
		var left atomic.Int64
		left.Store(int64(len(queues)))
		one = func() {
			if left.Add(-1) == 0 {
				saved()
			}
		}
	}
	all := true
	for _, q := range queues {
		all = q.Put(r, one) && all
	}
	return all
}

// has reports whether another file lacks a change of an entity.
func (f *files) has(part uint16, key string) bool {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return !f.isListed(part) || slices.ContainsFunc(f.queues(nil, part), func(q *store.Queue) bool { return q.Has(part, key) })
}

// ready returns nil if the other files of a partition can be written.
func (f *files) ready(part uint16) error {
	f.mu.RLock()
	defer f.mu.RUnlock()
	if o := f.owned[part]; o != nil && o.awaited != nil {
		return errClosed
	}
	var room [8]*store.Queue
	for _, q := range f.queues(room[:0], part) {
		if err := q.Ready(); err != nil {
			return err
		}
	}
	return nil
}

func (f *files) isOpen(part uint16) bool {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.owned[part] != nil && f.owned[part].phase == open
}

// mayMove reports whether the filling node may become a copy. A partition that waits for a disk has nothing to give, and must not hold up
// a drain.
func (f *files) mayMove(part uint16, restoring bool) bool {
	f.mu.RLock()
	defer f.mu.RUnlock()
	o := f.owned[part]
	return o == nil || o.awaited != nil || !restoring && len(o.sources) == 0 && len(common(o.followers, o.list.Nodes)) == len(o.followers)
}

// load reads a record from this node's file, as soon as that is complete.
func (f *files) load(part uint16, key string, done func(store.Record, error)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	switch o := f.owned[part]; {
	case o == nil: // the partition is just moving. The worker sends the messages on before this refuses them
		time.AfterFunc(lookEvery, func() { done(store.Record{}, errClosed) })
	case o.awaited != nil:
		done(store.Record{}, errClosed)
	case o.phase == open:
		f.k.queue.Load(part, key, 0, done)
	default:
		o.waiting = append(o.waiting, waitingLoad{time.Now(), key, done})
	}
}

// open lets the loads of a partition begin. mu is held.
func (f *files) open(part uint16, o *owned) {
	o.phase = open
	for _, l := range o.waiting {
		f.k.queue.Load(part, l.key, 0, l.done)
	}
	o.waiting = nil
}

// refuse ends the first n loads that wait.
func (o *owned) refuse(n int) {
	for _, l := range o.waiting[:n] {
		l.done(store.Record{}, errClosed)
	}
	o.waiting = slices.Delete(o.waiting, 0, n)
}

// expire ends loads and transfers that have waited for too long.
func (f *files) expire(now time.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, o := range &f.owned {
		n := 0
		for o != nil && n < len(o.waiting) && now.Sub(o.waiting[n].since) >= loadWait {
			n++
		}
		if n > 0 {
			o.refuse(n)
		}
	}
	maps.DeleteFunc(f.coming, func(_ uint64, c *coming) bool { return now.Sub(c.at) > 2*askWait })
}

// run works until ctx ends. The lists have a loop of their own, because durable commands wait for them and a merge may take minutes.
func (f *files) run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { repeat(ctx, f.toMerge, f.mergeAll) })
	repeat(ctx, f.toNames, func(ctx context.Context) {
		f.runPeers(ctx, &wg)
		f.publish(ctx)
	})
}

// runPeers starts the queues for new nodes, and ends those that nothing needs any more.
func (f *files) runPeers(ctx context.Context, wg *sync.WaitGroup) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for id, p := range f.peers {
		if p.stop == nil {
			inner, stop := context.WithCancel(ctx)
			p.stop = stop
			wg.Go(func() { p.queue.Run(inner) })
		}
		if p.queue.Len() == 0 && !slices.ContainsFunc(f.owned[:], func(o *owned) bool { return o.writesTo(id) }) {
			p.stop()
			delete(f.peers, id)
		}
	}
}

// problems says which files are missing or cannot be written, for operators.
func (f *files) problems() (why []string) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	count := map[string]int{}
	for _, o := range &f.owned {
		switch {
		case o == nil:
		case o.awaited != nil:
			var names []string
			for _, id := range o.awaited {
				names = append(names, id.Name)
			}
			slices.Sort(names)
			count["wait for node "+strings.Join(names, " or ")+", which has them on disk: start it, or give its disk up with gamed forget"]++
		case o.phase != open:
			count["are being read from the nodes' disks"]++
		}
	}
	for text, parts := range count {
		why = append(why, fmt.Sprintf("%d partitions %s", parts, text))
	}
	for id, p := range f.peers {
		if err := p.queue.Ready(); err != nil {
			why = append(why, fmt.Sprintf("the store of node %s does not work, %d changed entities wait for it: %v", id.Name, p.queue.Len(), err))
		}
	}
	slices.Sort(why)
	return why
}

// isDown reports whether a file that this node needs is missing or cannot be written.
func (f *files) isDown() bool {
	f.mu.RLock()
	defer f.mu.RUnlock()
	for _, p := range f.peers {
		if p.queue.Failure() != nil {
			return true
		}
	}
	return slices.ContainsFunc(f.owned[:], func(o *owned) bool { return o != nil && o.awaited != nil })
}
