package client

import (
	"context"
	"fmt"
	"slices"

	"gamed/internal/wire"
	"gamed/internal/wire/delta"
)

// Sync reports that the synchronized state of a room has changed.
type Sync struct {
	Topic string
	State Payload // the whole state after the change; the callback may keep it

	// Changes has the path of each value that was set or deleted: a string is a key, and an int is an index. After a join or a gap it is one
	// empty path, which stands for the whole state.
	Changes [][]any
}

// State returns the synchronized state of a joined topic. Right after the join it waits for it, as long as a call would. It fails if the
// topic is not joined, or if the membership, the client or ctx ends first. It times out if the game does not synchronize its state
// (game.Sync).
func (c *Client) State(ctx context.Context, topic string) (Payload, error) {
	c.mu.Lock()
	r := c.findRoom(topic)
	c.mu.Unlock()

	if r == nil {
		return nil, fmt.Errorf("state of %s: join first", topic)
	}

	ctx, cancel := context.WithTimeout(ctx, c.opts.CallTimeout)
	defer cancel()

	select {
	case <-r.viewReady:
	case <-ctx.Done():
		return nil, fmt.Errorf("state of %s: %w", topic, ctx.Err())
	case <-c.done:
		return nil, fmt.Errorf("state of %s: %w", topic, ErrClosed)
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	if !r.mirror.HasView() {
		return nil, fmt.Errorf("state of %s: %w", topic, r.ending)
	}
	return r.mirror.View(), nil
}

// handleSyncPush applies a push "sync" and queues Options.OnSync.
func (c *Client) handleSyncPush(topic string, payload []byte) {
	if s := c.applySyncDelta(topic, payload); s != nil {
		c.callbacks.enqueuePushOrWait(c.ctx, bindCallback(c.opts.OnSync, *s))
	}
}

// applySyncDelta applies a delta to the client's copy of a room's state, or requests the whole state if a delta is missing. It returns what
// Options.OnSync has to get, if anything.
func (c *Client) applySyncDelta(topic string, payload []byte) *Sync {
	c.mu.Lock()
	defer c.mu.Unlock()

	r := c.findRoom(topic)
	if r == nil || !r.isWanted {
		return nil
	}

	hadView := r.mirror.HasView()
	changes, err := r.mirror.Take(payload)
	if err != nil && r.ending == nil && !slices.Contains(c.calls, r.viewRequest) {
		r.viewRequest = &Pending{topic: topic, event: delta.Event, payload: wire.AppendMap(nil, 0), origin: byResync,
			done: make(chan struct{})}
		c.enqueueCall(c.ctx, r.viewRequest, len(c.calls))
		c.sendQueuedCalls()
	}

	if !hadView && r.mirror.HasView() && r.ending == nil {
		close(r.viewReady)
	}
	if changes == nil || c.opts.OnSync == nil {
		return nil
	}
	return &Sync{Topic: topic, State: r.mirror.View(), Changes: changes}
}
