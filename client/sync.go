package client

import (
	"context"
	"fmt"
	"slices"
	"time"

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

// State returns the synchronized state of a joined topic. Right after the join it waits for it, for Options.CallTimeout after each part
// that arrives. It fails if the topic is not joined, or if the membership, the client or ctx ends first. It times out if the game does not
// synchronize its state (game.Sync).
func (c *Client) State(ctx context.Context, topic string) (Payload, error) {
	c.mu.Lock()
	r := c.findRoom(topic)
	c.mu.Unlock()

	if r == nil {
		return nil, fmt.Errorf("state of %s: join first", topic)
	}

	if err := c.awaitView(ctx, r); err != nil {
		return nil, fmt.Errorf("state of %s: %w", topic, err)
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	if !r.mirror.HasView() {
		return nil, fmt.Errorf("state of %s: %w", topic, r.ending)
	}
	return r.mirror.View(), nil
}

// maxViewStarts is how often a view may begin again, and still extend the wait for it. A link that never carries all of it would otherwise
// keep a join waiting for ever.
const maxViewStarts = 3

// awaitView waits until viewReady is closed.
func (c *Client) awaitView(ctx context.Context, r *room) error {
	var limit deadline
	for seenParts := -1; ; {
		c.mu.Lock()
		parts := r.viewParts
		c.mu.Unlock()

		now := time.Now()
		if parts != seenParts {
			seenParts = parts
			limit = newDeadline(now, c.opts.CallTimeout)
		}
		limit.skipSuspension(now)
		if !now.Before(limit.at) {
			return context.DeadlineExceeded
		}

		select {
		case <-r.viewReady:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		case <-c.done:
			return ErrClosed
		case <-time.After(limit.untilNextCheck(now)):
		}
	}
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

	if err == nil && r.mirror.PendingChunks() == 1 {
		r.viewStarts++
	}
	if err == nil && r.mirror.PendingChunks() > 0 && r.viewStarts <= maxViewStarts {
		r.viewParts++
	}
	if !hadView && r.mirror.HasView() && r.ending == nil {
		close(r.viewReady)
	}
	if changes == nil || c.opts.OnSync == nil {
		return nil
	}
	return &Sync{Topic: topic, State: r.mirror.View(), Changes: changes}
}
