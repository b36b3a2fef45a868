package persist

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"time"

	"gamed/internal/admin"
	"gamed/internal/shard"
	"gamed/internal/store"
	"gamed/protocol"
)

// Query is the name under which nodes ask each other about their stores.
const Query = "store"

// question is one line of JSON. Encoded records may follow it.
type question struct {
	Verb  string
	Parts shard.PartSet   `json:",omitzero"`
	Lists map[uint16]list `json:",omitzero"`
	Term  uint64          `json:",omitzero"`
	Name  string          `json:",omitzero"`
	After *piece          `json:",omitzero"`
	Batch uint64          `json:",omitzero"` // names a batch that comes in several questions
	At    int             `json:",omitzero"` // bytes of the batch that came before
	More  bool            `json:",omitzero"`
}

// Values of question.Verb.
const (
	askRaise   = "raise"   // give all partitions terms above Term, if you are the coordinator
	askRestore = "restore" // which partitions are you still Restoring, and under which Table?
	askLists   = "lists"   // which Lists does your file have for Parts?
	askPublish = "publish" // write these Lists
	askSave    = "save"    // write these changes, unless you know a newer owner
	askFill    = "fill"    // write these records of any age
	askRecords = "records" // send the Pieces of Parts that follow After
	askMerged  = "merged"  // the owner has your records of Parts
	askForget  = "forget"  // do not wait for the file of Name
)

type answer struct {
	Lists    map[uint16]list `json:",omitzero"`
	Unmerged shard.PartSet   `json:",omitzero"` // see files.unmerged
	Term     uint64          `json:",omitzero"` // see Keeper.started
	Pieces   []piece         `json:",omitzero"`
	More     bool            `json:",omitzero"`
	Awaited  bool            `json:",omitzero"`

	Restoring shard.PartSet `json:",omitzero"`
	Table     uint64        `json:",omitzero"`
}

const (
	askWait    = 2 * time.Second
	pageSize   = 1 << 20   // bytes of records in one answer, and in one write of fill
	recordCost = 128       // bytes that a record counts beside its state
	sendSize   = 256 << 10 // bytes of records in one question; players' messages queue up behind them
	maxComing  = 128 << 20 // bytes of one batch
)

func (k *Keeper) ask(ctx context.Context, to shard.NodeID, q *question, records []byte) (*answer, error) {
	ctx, cancel := context.WithTimeout(ctx, askWait)
	defer cancel()
	head, _ := json.Marshal(q) // cannot fail
	a := &answer{}
	return a, k.n.Ask(ctx, to, Query, string(head)+"\n"+string(records), a)
}

// askAll asks several nodes at the same time. Nodes that fail are not in the result.
func (k *Keeper) askAll(ctx context.Context, nodes []shard.NodeID, q *question) map[shard.NodeID]*answer {
	answers := map[shard.NodeID]*answer{}
	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, id := range nodes {
		wg.Go(func() {
			if a, err := k.ask(ctx, id, q, nil); err == nil {
				mu.Lock()
				defer mu.Unlock()
				answers[id] = a
			}
		})
	}
	wg.Wait()
	return answers
}

// Answer answers a Query of a node. It may wait for the disk until ctx ends.
func (k *Keeper) Answer(ctx context.Context, arg string) (any, error) {
	head, records, _ := strings.Cut(arg, "\n")
	var q question
	if err := json.Unmarshal([]byte(head), &q); err != nil {
		return nil, fmt.Errorf("%w: %w", admin.ErrInvalid, err)
	}
	switch {
	case k != nil && q.Verb == askRaise:
		raise(&k.floor, q.Term)
		return &answer{}, nil
	case k != nil && q.Verb == askRestore:
		k.mu.Lock()
		defer k.mu.Unlock()
		return &answer{Restoring: k.restoring, Table: k.table}, nil
	case k != nil && k.files != nil:
		return k.files.answer(ctx, &q, records)
	}
	return nil, fmt.Errorf("%w: question %.20q to a node without a file", admin.ErrInvalid, q.Verb)
}

func (f *files) answer(ctx context.Context, q *question, records string) (*answer, error) {
	switch q.Verb {
	case askPublish:
		return f.published(ctx, q.Lists)
	case askSave, askFill:
		return f.receive(ctx, q, records)
	case askRecords:
		return f.page(ctx, q)
	case askForget:
		return &answer{Awaited: f.forget(q.Name)}, nil
	case askLists:
		f.mu.RLock()
		defer f.mu.RUnlock()
		a := &answer{Lists: map[uint16]list{}, Unmerged: f.unmerged, Term: f.k.started}
		for p := range each(q.Parts) {
			a.Lists[p] = f.lists[p]
		}
		return a, nil
	case askMerged:
		f.mu.Lock()
		defer f.mu.Unlock()
		for p := range each(q.Parts) {
			f.unmerged.Remove(p)
		}
		return &answer{}, nil
	}
	return nil, fmt.Errorf("%w: question %.20q about the store", admin.ErrInvalid, q.Verb)
}

// send writes a batch to another node's file, and returns when it is on disk there.
func (f *files) send(ctx context.Context, to shard.NodeID, verb string, batch []store.Record) (late []store.Late, err error) {
	size := 0
	for i := range batch {
		size += len(batch[i].State) + recordCost
	}
	b := make([]byte, 0, size)
	for _, r := range batch {
		b = protocol.AppendBin(protocol.AppendUint(protocol.AppendUint(protocol.AppendStr(b, r.Key), r.Term), r.Count), r.State)
	}
	a := &answer{}
	for q := (question{Verb: verb, Batch: rand.Uint64()}); q.At < len(b); q.At += sendSize {
		q.More = q.At+sendSize < len(b)
		if a, err = f.k.ask(ctx, to, &q, b[q.At:min(q.At+sendSize, len(b))]); err != nil {
			return nil, err
		}
	}
	for _, r := range batch {
		if term := a.Lists[r.Part].Term; term > r.Term {
			late = append(late, store.Late{Record: r, StoredTerm: term})
		}
	}
	return late, nil
}

// coming is a batch of which only the beginning has come.
type coming struct {
	bytes []byte
	at    time.Time
}

// receive handles a question of send. The answer has the lists of the newer owners because of which records were refused.
func (f *files) receive(ctx context.Context, q *question, records string) (*answer, error) {
	var b []byte
	f.mu.Lock()
	if c := f.coming[q.Batch]; c != nil {
		b = c.bytes
		delete(f.coming, q.Batch)
	}
	f.mu.Unlock()
	if len(b) != q.At || len(b) > maxComing {
		return nil, fmt.Errorf("%w: the beginning of the batch is missing", admin.ErrUnavailable)
	}
	if b = append(b, records...); q.More {
		f.mu.Lock()
		defer f.mu.Unlock()
		f.coming[q.Batch] = &coming{b, time.Now()}
		return &answer{}, nil
	}
	a := &answer{Lists: map[uint16]list{}}
	var batch []store.Record
	for c := protocol.NewCursor(b); len(c.Rest()) > 0; {
		key, ok1 := c.Text()
		term, ok2 := c.Uint()
		count, ok3 := c.Uint()
		state, ok4 := c.Text()
		if !ok1 || !ok2 || !ok3 || !ok4 || len(key) == 0 {
			return nil, fmt.Errorf("%w: malformed records", admin.ErrInvalid)
		}
		r := store.Record{Key: string(key), Term: term, Count: count, State: state}
		r.Part = shard.PartitionOf(r.Key)
		f.mu.RLock()
		if l := f.lists[r.Part]; q.Verb == askSave && l.Term > term {
			a.Lists[r.Part] = l
		} else {
			batch = append(batch, r)
		}
		f.mu.RUnlock()
	}
	return a, f.k.queue.Save(ctx, batch)
}

// piece is a record, or a part of a record that is too long for one answer.
type piece struct {
	store.Record
	Offset int // where State begins in the whole state, in bytes
	Size   int // length of the whole state, in bytes
}

var errPageFull = errors.New("the page is full")

// page reads the next records from this node's file.
func (f *files) page(ctx context.Context, q *question) (*answer, error) {
	page, room := &answer{}, pageSize
	for p := range each(q.Parts) {
		if q.After != nil && p < q.After.Part {
			continue
		}
		err := f.k.store.Scan(ctx, p, func(r store.Record, err error) error {
			r = f.passOn(r, err)
			from := 0
			if a := q.After; a != nil && p == a.Part && r.Key <= a.Key {
				if from = a.Offset; r.Key < a.Key || from >= a.Size {
					return nil
				}
				if r.Term != a.Term || r.Count != a.Count || from < 0 || from > len(r.State) {
					from = 0 // the record has changed since the last answer: send it from its beginning
				}
			}
			if room <= 0 {
				return errPageFull
			}
			x := piece{Record: r, Offset: from, Size: len(r.State)}
			x.State = bytes.Clone(r.State[from:min(len(r.State), from+room)])
			room -= len(x.State) + recordCost
			page.Pieces = append(page.Pieces, x)
			return nil
		})
		if errors.Is(err, errPageFull) || err == nil && room <= 0 {
			page.More = true
			return page, nil
		}
		if err != nil {
			return nil, fmt.Errorf("%w: %w", admin.ErrUnavailable, err)
		}
	}
	return page, nil
}

// fetch reads the records of some partitions from another node's file, a page at a time.
func (f *files) fetch(ctx context.Context, from shard.NodeID, parts shard.PartSet, take func(page []store.Record) error) error {
	q := question{Verb: askRecords, Parts: parts}
	var whole store.Record
	for {
		a, err := f.k.ask(ctx, from, &q, nil)
		if err != nil {
			return err
		}
		var page []store.Record
		for _, x := range a.Pieces {
			if x.Offset == 0 {
				whole = x.Record
			} else {
				whole.State = append(whole.State, x.State...)
			}
			if len(whole.State) == x.Size && parts.Has(whole.Part) {
				page = append(page, whole)
			}
		}
		if err := take(page); err != nil || !a.More || len(a.Pieces) == 0 {
			return err
		}
		last := a.Pieces[len(a.Pieces)-1]
		q.After = &piece{Record: last.Record, Offset: last.Offset + len(last.State), Size: last.Size}
		q.After.State = nil
	}
}
