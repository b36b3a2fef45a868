package persist

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"gamed/internal/shard"
	"gamed/internal/store"
)

// list names the holders of a partition: the nodes whose files are complete. It is the part of the table that is stored.
type list struct {
	Term, Count uint64         // the owner's term, and a number that grows with each of its lists
	Nodes       []shard.NodeID // the owner first
	// File is the life of a node that wrote the list into this file. So a holder is recognized by its file and not by its name: the name
	// may come back with an empty disk, and the disk with another name.
	File shard.NodeID `json:",omitzero"`
}

func (l *list) before(o *list) bool {
	return cmp.Or(cmp.Compare(l.Term, o.Term), cmp.Compare(l.Count, o.Count)) < 0
}

// listsPart is where the lists are stored. In store.ClusterPart the term of the last table would shut out the lists of older owners.
const listsPart = store.ClusterPart - 1

func listKey(part uint16) string { return "holders/" + strconv.Itoa(int(part)) }

func (l *list) record(part uint16) store.Record {
	b, _ := json.Marshal(l) // cannot fail
	return store.Record{Part: listsPart, Key: listKey(part), Term: l.Term, Count: l.Count, State: b}
}

// openFiles reads the lists in the file of the node with this name.
func openFiles(k *Keeper, name string) (*files, error) {
	f := &files{k: k, toMerge: make(signal, 1), toNames: make(signal, 1), peers: map[shard.NodeID]*peer{}, givenUp: map[shard.NodeID]bool{}, coming: map[uint64]*coming{}}
	ctx := context.Background()
	var converted []store.Record
	for p := range uint16(shard.Partitions) {
		l := &f.lists[p]
		r, err := k.store.Load(ctx, listsPart, listKey(p))
		if err == nil {
			err = json.Unmarshal(r.State, l)
		}
		if err != nil && !errors.Is(err, store.ErrNotFound) {
			k.log.Error("a list of holders cannot be read: those of the other nodes count", "partition", p, "err", err)
			f.unmerged.Add(p)
		}
		// An import leaves names in the partition's own record. That record has to go: it would refuse the older records of a merge.
		if r, err = k.store.Load(ctx, p, ""); err == nil {
			if l.Nodes == nil {
				*l = list{Term: r.Term, Count: r.Count, File: shard.NodeID{Name: name}}
				for holder := range strings.FieldsSeq(strings.ReplaceAll(string(r.State), store.AnyNode, name)) {
					l.Nodes = append(l.Nodes, shard.NodeID{Name: holder})
				}
				converted = append(converted, l.record(p))
			}
			r.State = nil
			converted = append(converted, r)
			f.unmerged.Add(p)
		}
		if k.started = max(k.started, l.Term); slices.Contains(l.Nodes, l.File) {
			f.unmerged.Add(p)
		}
	}
	if len(converted) > 0 {
		if _, err := k.store.Save(ctx, converted); err != nil {
			return nil, fmt.Errorf("prepare the imported file: %w", err)
		}
	}
	return f, nil
}

// publish writes the lists of holders to the files that do not have them. The owner's file comes first: a list must not name a file that
// does not know of it.
func (f *files) publish(ctx context.Context) {
	lists, parts, others := f.unpublished()
	if len(lists) == 0 {
		return
	}
	answers := f.k.askAll(ctx, []shard.NodeID{f.self()}, &question{Verb: askPublish, Lists: lists})
	mine := answers[f.self()]
	if mine != nil {
		maps.Copy(answers, f.k.askAll(ctx, others, &question{Verb: askPublish, Lists: lists}))
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	for p, o := range parts {
		for id, a := range answers {
			if newer, ok := a.Lists[p]; ok {
				raise(&f.k.fenced[p], max(newer.Term-1, lists[p].Term))
				if a.Unmerged.Has(p) {
					o.phase, o.sources = doubted, with(o.sources, id)
				}
				continue
			}
			if o.told = with(o.told, id); a.Unmerged.Has(p) && id != f.self() {
				o.sources = with(o.sources, id)
			}
		}
		o.adoptList(f.self())
		if o.phase == merged { // also if the disk is full: it can still be read
			f.open(p, o)
		}
	}
	f.toMerge.send()
}

// adoptList stops waiting for the holders that have left, once the owner and all followers have the list. Otherwise such a holder and a
// follower could restart without the owner, and take the old file for complete. Other nodes are not waited for: one full disk would then
// stop the durable commands of partitions that are not on it.
func (o *owned) adoptList(self shard.NodeID) {
	if !slices.Contains(o.told, self) {
		return
	}
	if !slices.ContainsFunc(o.followers, func(id shard.NodeID) bool { return !slices.Contains(o.told, id) }) {
		o.listed = o.listed[:0]
	}
	o.listed = with(o.listed, o.list.Nodes...)
}

// unpublished brings the lists of this node's partitions up to date. It returns those that a node lacks, and the other nodes that lack one.
func (f *files) unpublished() (lists map[uint16]list, parts map[uint16]*owned, others []shard.NodeID) {
	lists, parts = map[uint16]list{}, map[uint16]*owned{}
	f.mu.Lock()
	defer f.mu.Unlock()
	for p := range uint16(shard.Partitions) {
		o := f.owned[p]
		if o != nil && o.phase == doubted && len(o.sources) == 0 && f.k.fenced[p].Load() < o.term {
			f.open(p, o)
		}
		if o == nil || o.phase == closed || f.k.fenced[p].Load() >= o.term {
			continue
		}
		if o.list.Term != o.term || !slices.Equal(o.list.Nodes[1:], o.holders) {
			o.list = list{Term: o.term, Count: o.list.Count + 1, Nodes: append([]shard.NodeID{f.self()}, o.holders...)}
			o.listed, o.told = with(o.listed, o.holders...), nil
		}
		o.adoptList(f.self()) // the last follower that lacked the list may have left
		for _, id := range f.nodes {
			if slices.Contains(o.told, id) {
				continue
			}
			if lists[p], parts[p] = o.list, o; id != f.self() {
				others = with(others, id)
			}
		}
	}
	return lists, parts, others
}

// published writes an owner's lists to this node's file. The answer has the lists of newer owners that the file keeps instead.
func (f *files) published(ctx context.Context, lists map[uint16]list) (*answer, error) {
	var batch []store.Record
	f.mu.Lock()
	a := &answer{Lists: map[uint16]list{}, Unmerged: f.unmerged}
	for p, l := range lists {
		if p >= shard.Partitions || len(l.Nodes) == 0 {
			continue
		}
		old := &f.lists[p]
		if old.Term > l.Term || old.Term == l.Term && len(old.Nodes) > 0 && old.Nodes[0] != l.Nodes[0] {
			a.Lists[p] = *old
			continue
		}
		if old.before(&l) {
			l.File = f.self()
			*old = l
			if f.complete.Remove(p); slices.Contains(l.Nodes, l.File) {
				f.complete.Add(p)
			}
		}
		batch = append(batch, old.record(p))
	}
	f.mu.Unlock()
	return a, f.k.queue.Save(ctx, batch)
}

// Leave waits until no list in this node's file names it, for 5 s at most. Call it when the node is drained. Otherwise the node would
// take its file for complete if it started alone one day.
func (k *Keeper) Leave(ctx context.Context) {
	if k == nil || k.files == nil {
		return
	}
	ctx, done := context.WithTimeout(ctx, openWait)
	defer done()
	repeat(ctx, nil, func(context.Context) {
		k.files.mu.RLock()
		defer k.files.mu.RUnlock()
		if !slices.ContainsFunc(k.files.lists[:], func(l list) bool { return slices.Contains(l.Nodes, k.files.self()) }) {
			done()
		}
	})
}

// Forget gives up the file of a node, on all nodes. When all holders of a partition are given up, it goes on with what the other files
// have. Forget reports whether any partition waited for this file. It blocks for 2 s at most.
func (k *Keeper) Forget(ctx context.Context, name string) (awaited bool) {
	if k == nil || k.files == nil {
		return false
	}
	for _, a := range k.askAll(ctx, k.n.Router.Table().Nodes, &question{Verb: askForget, Name: name}) {
		awaited = awaited || a.Awaited
	}
	return awaited
}

// forget gives up the earlier lives of a node. That includes lives that no partition waits for yet, because the partitions of a silent
// node get an owner only afterwards.
func (f *files) forget(name string) (awaited bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	giveUp := func(ids []shard.NodeID) (found bool) {
		for _, id := range ids {
			if id.Name == name && !slices.Contains(f.nodes, id) {
				f.givenUp[id], found = true, true
			}
		}
		return found
	}
	for p, o := range &f.owned {
		giveUp(f.lists[p].Nodes)
		awaited = o != nil && giveUp(o.awaited) || awaited
	}
	return awaited
}
