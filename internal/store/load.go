package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"
)

// load is a request to read a record.
type load struct {
	place
	term uint64
	at   time.Time
	done func(r Record, err error)
}

// Load reads a record for the node that owns the partition with this term. It calls done on another goroutine.
//
// Before it reads, it makes the store refuse writes of earlier owners. Otherwise an earlier owner could change the record after it has
// been read. The error is ErrNotFound, a *DamagedError or an ErrUnavailable.
func (q *Queue) Load(part uint16, key string, term uint64, done func(r Record, err error)) {
	select {
	case q.loads <- load{place{part, key}, term, time.Now(), done}:
	default:
		go done(Record{}, fmt.Errorf("%w: %d loads wait", ErrUnavailable, maxLoads))
	}
}

// serve works on loads until ctx ends. Several goroutines do this.
func (q *Queue) serve(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case l := <-q.loads:
			r, err := q.load(ctx, l)
			l.done(r, err)
		}
	}
}

// load reads one record. A change that waits in the queue counts only if it is newer: it may come from an earlier term of this node.
func (q *Queue) load(ctx context.Context, l load) (r Record, err error) {
	if err := (&Record{Part: l.part, Key: l.key}).Validate(); err != nil { // the entity could never be saved
		return r, fmt.Errorf("%w: %w", ErrUnavailable, err)
	}
	q.mu.Lock()
	e := q.entries[l.part][l.key]
	if e != nil {
		r = e.Record
	}
	q.mu.Unlock()
	if r.State != nil && r.Term == l.term {
		return r, nil
	}
	queued := r
	ctx, cancel := context.WithDeadline(ctx, l.at.Add(loadTimeout))
	defer cancel()
	if e != nil && r.State == nil && !q.removed(ctx, l.place, r) {
		return Record{}, fmt.Errorf("%w: an earlier life of the entity is still to be removed", ErrUnavailable)
	}
	var answer error // an error that concerns the record and not the store
	_, err = q.breakers[loading].Execute(func() (struct{}, error) {
		began := time.Now()
		r, err = q.read(ctx, l)
		if errors.Is(err, ErrNotFound) || errors.As(err, new(*DamagedError)) || errors.Is(err, errReplaced) {
			answer, err = err, nil
		}
		q.metrics.loaded(began, err)
		return struct{}{}, err
	})
	q.mu.Lock()
	q.turned(loading, err)
	q.mu.Unlock()
	if err != nil {
		return Record{}, fmt.Errorf("%w: %w", ErrUnavailable, err)
	}
	if queued.State != nil && r.Before(&queued) && !errors.Is(answer, errReplaced) {
		return queued, nil
	}
	return r, answer
}

// removed waits until the store has removed a record. If the entity is created again, it counts its changes from the beginning. In the
// queue that would look older than the removal, and the new state would be lost.
func (q *Queue) removed(ctx context.Context, at place, r Record) bool {
	done := make(chan struct{})
	q.mu.Lock()
	if e := q.entries[at.part][at.key]; e == nil {
		close(done)
	} else {
		e.saved = append(e.saved, waiter{r.Term, r.Count, func() { close(done) }, true})
		q.hurry(e)
	}
	q.mu.Unlock()
	select {
	case <-done:
		return true
	case <-ctx.Done():
		return false
	}
}

// errReplaced says that another node owns the partition now.
var errReplaced = fmt.Errorf("%w: the store knows a newer owner of the partition", ErrUnavailable)

// Fence makes the store refuse records with terms below these, by partition. It waits for the store, unless that knows the terms already.
func (q *Queue) Fence(ctx context.Context, terms map[uint16]uint64) error {
	var batch []Record
	for part, term := range terms {
		if q.fences[part].Load() < term {
			batch = append(batch, Record{Part: part, Term: term, State: []byte{}})
		}
	}
	if len(batch) == 0 {
		return nil
	}
	late, err := q.writer.Save(ctx, batch)
	if q.refused(late); err != nil || len(late) > 0 {
		return cmp.Or(err, errReplaced)
	}
	for _, r := range batch {
		q.fences[r.Part].Store(r.Term)
	}
	return nil
}

// read reads a record after it has set the fence for this owner. If the disk hangs, read returns and the call continues alone.
func (q *Queue) read(ctx context.Context, l load) (Record, error) {
	type answer struct {
		r   Record
		err error
	}
	done := make(chan answer, 1)
	go func() {
		if err := q.Fence(ctx, map[uint16]uint64{l.part: l.term}); err != nil {
			done <- answer{err: err}
			return
		}
		r, err := q.store.Load(ctx, l.part, l.key)
		done <- answer{r, err}
	}()
	select {
	case a := <-done:
		return a.r, a.err
	case <-ctx.Done():
		return Record{}, ctx.Err()
	}
}

// Scan is Store.Scan with the changes that wait in the queue. The records come in no special order.
func (q *Queue) Scan(ctx context.Context, part uint16, each func(r Record, err error) error) error {
	waiting := map[string]Record{}
	q.mu.Lock()
	for key, e := range q.entries[part] {
		waiting[key] = e.Record
	}
	q.mu.Unlock()
	err := q.store.Scan(ctx, part, func(r Record, err error) error {
		if w, ok := waiting[r.Key]; ok && !w.Before(&r) {
			return nil
		}
		delete(waiting, r.Key)
		return each(r, err)
	})
	for _, r := range waiting {
		if err == nil && r.State != nil {
			err = each(r, nil)
		}
	}
	return err
}
