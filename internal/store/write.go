package store

import (
	"context"
	"errors"
	"time"
)

// write writes one batch: the urgent changes and, if all is set, the others too. It returns false if there was nothing to write or the
// write failed.
func (q *Queue) write(ctx context.Context, all bool) bool {
	list, batch, paced := q.take(all)
	if len(batch) == 0 {
		return false
	}
	var late []Late
	err := q.rate.WaitN(ctx, paced)
	if err == nil {
		_, err = q.breakers[writing].Execute(func() (struct{}, error) {
			began := time.Now()
			var err error
			late, err = q.save(ctx, batch)
			q.metrics.took(began, len(batch), err)
			return struct{}{}, err
		})
	}
	q.written(list, batch, late, err)
	return err == nil
}

// take collects the records for one write.
func (q *Queue) take(all bool) (list []*entry, batch []Record, paced int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	size := 0
	from := func(l *[]*entry, s stage) {
		n := 0
		for ; n < len(*l) && len(batch) < maxBatch && size < maxBatchBytes; n++ {
			if e := (*l)[n]; e.stage == s {
				e.stage = writes
				list, batch = append(list, e), append(batch, e.Record)
				size += len(e.State)
			}
		}
		clear((*l)[:n])
		if *l = (*l)[n:]; len(*l) == 0 {
			*l = nil
		}
	}
	from(&q.urgent, urgent)
	if now := len(batch); all {
		from(&q.waiting, waits)
		paced, q.backlog = len(batch)-now, len(q.waiting) > 0
	}
	if len(batch) > 0 {
		q.writing = time.Now()
	}
	return list, batch, paced
}

// save is Store.Save with a deadline. A call that hangs in the file system cannot be interrupted. Then save returns without it, and the
// next call waits until the first one has returned.
func (q *Queue) save(ctx context.Context, batch []Record) ([]Late, error) {
	ctx, cancel := context.WithTimeout(ctx, q.opt.Timeout)
	defer cancel()
	if q.hung != nil {
		select {
		case <-q.hung:
			q.hung = nil
		case <-ctx.Done():
			return nil, errHung
		}
	}
	done := make(chan result, 1)
	go func() {
		if err := q.fenceRemovals(ctx, batch); err != nil {
			done <- result{err: err}
			return
		}
		late, err := q.writer.Save(ctx, batch)
		done <- result{late, err}
	}()
	select {
	case r := <-done:
		return r.late, r.err
	case <-ctx.Done():
	}
	select {
	case r := <-done: // most calls return soon after their context has ended
		return r.late, r.err
	case <-time.After(q.opt.Every):
		q.hung = done
		return nil, errHung
	}
}

// fenceRemovals shuts out the earlier owners of the partitions in which a batch removes a record. A removed record has no version that
// could refuse a late write. A copy that has become the owner may not have loaded anything yet, and so has set no fence.
func (q *Queue) fenceRemovals(ctx context.Context, batch []Record) error {
	terms := map[uint16]uint64{}
	for _, r := range batch {
		if r.State == nil {
			terms[r.Part] = max(terms[r.Part], r.Term)
		}
	}
	if err := q.Fence(ctx, terms); !errors.Is(err, errReplaced) { // a newer owner's fence serves as well
		return err
	}
	return nil
}

var errHung = errors.New("a write does not return: the disk or the database hangs")

// written handles the result of a write.
func (q *Queue) written(list []*entry, batch []Record, late []Late, err error) {
	q.refused(late) // first: as soon as an entry is gone, its entity may leave memory
	var tell []func()
	q.mu.Lock()
	q.writing = time.Time{}
	q.turned(writing, err)
	refused := map[place]bool{}
	for i := range late {
		refused[place{late[i].Part, late[i].Key}] = true
	}
	var again []*entry
	for i, e := range list {
		r := &batch[i]
		at := place{r.Part, r.Key}
		e.stage = waits
		if err == nil {
			rest := e.saved[:0]
			for _, w := range e.saved {
				switch {
				case r.Before(&Record{Term: w.term, Count: w.count}):
					rest = append(rest, w)
				case w.always || !refused[at]:
					tell = append(tell, w.f)
				}
			}
			clear(e.saved[len(rest):])
			e.saved = rest
			if !r.Before(&e.Record) {
				q.bytes -= len(e.State)
				e.stage = done
				delete(q.entries[r.Part], r.Key)
				q.count--
				continue
			}
			e.since = time.Now()
		}
		if len(e.saved) > 0 {
			e.stage = urgent
			q.urgent = append(q.urgent, e)
			q.wake()
		} else {
			again = append(again, e)
		}
	}
	if len(again) > 0 { // in front of the others, so that the oldest changes are written first
		q.waiting = append(again, q.waiting...)
	}
	q.mu.Unlock()
	for _, f := range tell {
		f()
	}
}

func (q *Queue) refused(late []Late) {
	for i := range late {
		q.metrics.late.Inc()
		if q.opt.Late != nil {
			q.opt.Late(late[i])
		}
	}
}
