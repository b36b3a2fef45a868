package limit

import (
	"context"
	"net/netip"
	"sync"

	"golang.org/x/sync/semaphore"
)

// Turns bounds how many requests of one address are in progress. Put it in front of a queue that all addresses share, so that one of them
// cannot fill it. It is safe for concurrent use.
type Turns struct {
	perAddr int

	mu     sync.Mutex // guards byAddr, and requests of all its entries
	byAddr map[netip.Addr]*addrTurns
}

type addrTurns struct {
	taken    *semaphore.Weighted
	requests int // in progress or waiting
}

// NewTurns lets each address have perAddr requests in progress.
func NewTurns(perAddr int) *Turns {
	return &Turns{perAddr: perAddr, byAddr: map[netip.Addr]*addrTurns{}}
}

// Do calls f when the address has a free turn, and returns its error. If ctx is done first, Do returns that error.
func (t *Turns) Do(ctx context.Context, addr netip.Addr, f func() error) error {
	key := AddrKey(addr.Unmap())
	turns := t.addRequests(key, 1)
	defer t.addRequests(key, -1)

	if err := turns.taken.Acquire(ctx, 1); err != nil {
		return err
	}
	defer turns.taken.Release(1)
	return f()
}

// addRequests changes the number of an address's requests, and forgets an address that has none.
func (t *Turns) addRequests(key netip.Addr, n int) *addrTurns {
	t.mu.Lock()
	defer t.mu.Unlock()

	turns := t.byAddr[key]
	if turns == nil {
		turns = &addrTurns{taken: semaphore.NewWeighted(int64(t.perAddr))}
		t.byAddr[key] = turns
	}
	turns.requests += n
	if turns.requests == 0 {
		delete(t.byAddr, key)
	}
	return turns
}
