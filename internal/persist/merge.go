package persist

import (
	"bytes"
	"context"
	"errors"
	"maps"
	"slices"

	"gamed/internal/shard"
	"gamed/internal/store"
)

// atOnce is how many partitions are merged or sent in one step. They share their writes, and are served as soon as the step has ended.
const atOnce = 128

// mergeAll does one step of each kind of work on whole files. What fails is tried again in the next call.
func (f *files) mergeAll(ctx context.Context) {
	f.mu.RLock()
	nodes := f.nodes
	f.mu.RUnlock()
	err := f.gather(ctx, nodes)
	for _, id := range nodes {
		err = errors.Join(err, f.mergeSource(ctx, id), f.fill(ctx, id))
	}
	if err != nil && ctx.Err() == nil {
		f.k.log.Debug("the nodes' files are not merged yet", "err", err)
	}
}

// step is some partitions that are worked on without the lock.
type step struct {
	parts    shard.PartSet
	owned    map[uint16]*owned
	departed map[uint16]int
}

// begin returns up to limit partitions of this node for which want is true.
func (f *files) begin(limit int, want func(p uint16, o *owned) bool) *step {
	s := &step{owned: map[uint16]*owned{}, departed: map[uint16]int{}}
	f.mu.RLock()
	defer f.mu.RUnlock()
	for p := range uint16(shard.Partitions) {
		if o := f.owned[p]; o != nil && len(s.owned) < limit && want(p, o) {
			s.parts.Add(p)
			s.owned[p], s.departed[p] = o, o.departed
		}
	}
	return s
}

// end calls done for the partitions of a step whose owner and followers have stayed.
func (f *files) end(s *step, done func(p uint16, o *owned)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for p, o := range s.owned {
		if f.owned[p] == o && o.departed == s.departed[p] {
			done(p, o)
		}
	}
}

// gather completes this node's file for closed partitions, if one of their last holders is back.
func (f *files) gather(ctx context.Context, nodes []shard.NodeID) error {
	s := f.begin(shard.Partitions, func(_ uint16, o *owned) bool { return o.phase == closed })
	if s.parts.Empty() {
		return nil
	}
	answers := f.k.askAll(ctx, nodes, &question{Verb: askLists, Parts: s.parts})
	if len(answers) < len(nodes) {
		return errors.New("a node has not said which lists of holders it has")
	}
	from, ready := map[shard.NodeID]shard.PartSet{}, map[uint16]bool{}
	f.end(s, func(p uint16, o *owned) {
		if sources, ok := f.sourcesOf(p, o, answers); ok && len(sources) == 0 { // a new cluster: all files are complete
			o.phase, o.holders = merged, slices.Clone(o.followers)
		} else if ok && len(ready) < atOnce {
			ready[p] = true
			for _, id := range sources {
				parts := from[id]
				parts.Add(p)
				from[id] = parts
			}
		}
	})
	f.toNames.send()
	for id, parts := range from {
		if err := f.merge(ctx, id, parts); err != nil {
			return err
		}
	}
	maps.DeleteFunc(s.owned, func(p uint16, _ *owned) bool { return !ready[p] })
	f.k.mu.Lock()
	defer f.k.mu.Unlock()
	f.end(s, func(p uint16, o *owned) {
		o.phase = merged
		f.k.restoring.Add(p)
		f.toNames.send()
	})
	return nil
}

// sourcesOf returns the nodes whose files together have all of a partition, or false if the partition has to wait. mu is held.
func (f *files) sourcesOf(p uint16, o *owned, answers map[shard.NodeID]*answer) (sources []shard.NodeID, ok bool) {
	var newest list
	for _, a := range answers {
		if l := a.Lists[p]; newest.before(&l) {
			newest = l
		}
	}
	ok, stored := newest.Nodes == nil, newest.Term
	for id, a := range answers {
		holds := slices.Contains(newest.Nodes, a.Lists[p].File)
		if ok = ok || holds; holds || a.Unmerged.Has(p) {
			sources, stored = append(sources, id), max(stored, a.Term)
		}
	}
	o.awaited = nil
	if !ok {
		if left := slices.DeleteFunc(slices.Clone(newest.Nodes), func(id shard.NodeID) bool { return f.givenUp[id] }); len(left) > 0 {
			o.awaited = left
			return nil, false
		}
		sources = slices.Collect(maps.Keys(answers))
	}
	raise(&f.k.fenced[p], stored) // otherwise this owner's changes would look older than the stored records
	return sources, stored < o.term
}

// mergeSource merges the file of a node that came back after its partitions were opened. It may have the last second before a power cut.
func (f *files) mergeSource(ctx context.Context, id shard.NodeID) error {
	s := f.begin(atOnce, func(_ uint16, o *owned) bool { return slices.Contains(o.sources, id) })
	if s.parts.Empty() {
		return nil
	}
	if err := f.merge(ctx, id, s.parts); err != nil {
		return err
	}
	f.end(s, func(_ uint16, o *owned) {
		o.sources = slices.DeleteFunc(o.sources, func(x shard.NodeID) bool { return x == id })
	})
	f.toMerge.send()
	return nil
}

// repair has the other holders' files merged, because a record in this one is damaged.
func (f *files) repair(part uint16) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if o := f.owned[part]; o != nil {
		o.sources = with(o.sources, o.holders...)
	}
}

// merge writes the newer records of another node's file to the files of their partitions.
func (f *files) merge(ctx context.Context, from shard.NodeID, parts shard.PartSet) (err error) {
	if from != f.self() {
		err = f.fetch(ctx, from, parts, func(page []store.Record) error { return f.mergePage(ctx, from, page) })
	}
	if err == nil {
		_, err = f.k.ask(ctx, from, &question{Verb: askMerged, Parts: parts}, nil)
	}
	return err
}

func (f *files) mergePage(ctx context.Context, from shard.NodeID, page []store.Record) error {
	batches := map[shard.NodeID][]store.Record{}
	for _, r := range page {
		mine, err := f.k.store.Load(ctx, r.Part, r.Key)
		if err == nil && !mine.Before(&r) || f.k.n.Parts.Knows(r.Key, r.Part) { // an entity in memory saves itself
			continue
		}
		f.mu.RLock()
		// A damaged record has no version. Only a complete file is sure not to replace it with an older one.
		if o := f.owned[r.Part]; o != nil && (!errors.As(err, new(*store.DamagedError)) || o.phase == closed || slices.Contains(o.holders, from)) {
			for _, id := range with(slices.Clone(o.holders), f.self()) {
				batches[id] = append(batches[id], r)
			}
		}
		f.mu.RUnlock()
	}
	for id, batch := range batches {
		if id != f.self() && id != from {
			if _, err := f.send(ctx, id, askFill, batch); err != nil {
				return err
			}
		}
	}
	return f.k.queue.Save(ctx, batches[f.self()]) // last, because another attempt skips what this file has
}

// fill sends this node's records to a follower that is no holder yet. The follower gets newer records through its queue meanwhile.
func (f *files) fill(ctx context.Context, id shard.NodeID) error {
	s := f.begin(atOnce, func(_ uint16, o *owned) bool {
		return slices.Contains(o.followers, id) && !slices.Contains(o.holders, id) && o.phase == open
	})
	var batch []store.Record
	size := 0
	flush := func() error {
		_, err := f.send(ctx, id, askFill, batch)
		batch, size = nil, 0
		return err
	}
	for p := range each(s.parts) {
		err := f.k.queue.Scan(ctx, p, func(r store.Record, err error) error {
			if err != nil { // the move may remove the last node that has a good record
				f.repair(p)
			}
			r.State = bytes.Clone(r.State)
			batch = append(batch, f.passOn(r, err))
			if size += len(r.State) + recordCost; size >= pageSize {
				return flush()
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	if err := flush(); err != nil {
		return err
	}
	f.end(s, func(_ uint16, o *owned) {
		o.holders = with(o.holders, id)
		f.toNames.send()
	})
	return nil
}

// passOn returns what another file gets for the result of a scan. If a damaged record were left out, its player would find an empty account
// there.
func (f *files) passOn(r store.Record, damage error) store.Record {
	if damage == nil {
		return r
	}
	f.k.log.Error("a record on disk is damaged; another node may have it", "err", damage)
	return store.Record{Part: r.Part, Key: r.Key, State: []byte(store.Unreadable)}
}
