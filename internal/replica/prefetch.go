package replica

import (
	"context"
	"slices"

	"gamed/internal/base/knob"
	"gamed/internal/store"
)

// Most entities that a new replica needs are only in the owner's files. The owner reads them in batches, and sends them without bringing
// them into memory. Whatever a batch does not deliver, such as a damaged, deleted or large entity, is loaded by itself.

// prefetchBatch is the number of entities in one read, if they are small.
var prefetchBatch = knob.New("replica: entities in a read for a catch-up", 128, 1)

// prefetcher holds the stored states that one stream is about to send.
type prefetcher struct {
	unread    []string // listed keys, in ascending order
	isReading bool

	// states has the entities that were read, or are being read: then the value is nil. An entity that comes into memory can change, so
	// each of its updates removes it.
	states map[string]*update
}

// take returns the stored state of an entity, or nil, and forgets it.
func (pf *prefetcher) take(key string) *update {
	found := pf.states[key]
	delete(pf.states, key)
	return found
}

func (pf *prefetcher) isDue() bool { return len(pf.unread) > 0 && !pf.isReading }

// prefetchNextBatch reads the next listed entities, and returns about how many bytes they have. When it has them, it adds their keys to
// f.unrequested.
func (p *partition) prefetchNextBatch(f *follower) (estimatedBytes int) {
	pf := &f.prefetcher
	guess := int(p.parent.fetchedSize.Load())
	keys := pf.unread[:prefetchBatch.Clamp(min(len(pf.unread), 1+pieceSize.Value()/guess))]
	pf.unread = pf.unread[len(keys):]
	pf.isReading = true
	pf.states = make(map[string]*update, len(keys))
	for _, key := range keys {
		if p.records[key] == nil {
			pf.states[key] = nil
		}
	}

	id := f.id
	var found []update
	p.queueStoreRead(func(ctx context.Context, s store.Store) error {
		records, err := s.(store.Files).LoadIntact(ctx, p.number, keys, 2*pieceSize.Value())
		found = make([]update, len(records))
		for i, r := range records {
			found[i] = update{action: whole, key: r.Key, version: r.Version, body: r.Sections.Change().Append(nil)}
		}
		return err
	}, func(error) { // after an error, each entity is loaded by itself, which handles it
		if p.findFollower(f.node, id) != f {
			return
		}

		for i := range found {
			u := &found[i]
			p.parent.updateFetchedSize(len(u.body))
			_, isUnchanged := pf.states[u.key]
			if isUnchanged && !u.version.IsZero() && !pieceSize.IsExceeded(len(u.body)) {
				pf.states[u.key] = u
			}
		}
		pf.isReading = false
		for _, key := range slices.Backward(keys) { // the last one is sent first, and a store writes ascending keys faster
			f.unrequested = append(f.unrequested, key)
		}
		p.scheduleSnapshots()
	})
	return guess * len(keys)
}

// sendStoredState sends an entity that the follower only has to persist.
func (p *partition) sendStoredState(f *follower, u *update) {
	delete(f.missing, u.key)
	p.sendUpdate(f, u)
	p.sendUpdate(f, &update{action: evict, key: u.key})
}
