package client

import (
	"context"
	"fmt"
	"slices"

	"gamed/game"
	"gamed/protocol"
	"gamed/protocol/delta"
)

// Sync says that the synchronized state of a room has changed.
type Sync struct {
	Topic   string
	State   game.Payload // the whole state after the change; the callback may keep it
	Changes []delta.Path // the values that were set or deleted. After a join or a gap it is one empty path: the whole state
}

// State returns the synchronized state of a joined topic. Right after the join it waits for it, as long as a call would.
func (c *Client) State(ctx context.Context, topic string) (game.Payload, error) {
	c.mu.Lock()
	r := c.rooms[topic]
	c.mu.Unlock()

	if r == nil {
		return nil, fmt.Errorf("state of %s: join first", topic)
	}

	ctx, cancel := context.WithTimeout(ctx, c.opts.CallTimeout)
	defer cancel()

	select {
	case <-r.hasView:
	case <-ctx.Done():
		return nil, fmt.Errorf("state of %s: %w", topic, ctx.Err())
	case <-c.done:
		return nil, fmt.Errorf("state of %s: %w", topic, ErrClosed)
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	return r.mirror.View(), nil
}

// synced handles a push "sync".
func (c *Client) synced(topic string, payload []byte) {
	if s := c.takeSync(topic, payload); s != nil {
		c.notes.push(c.ctx, noteOf(c.opts.OnSync, *s))
	}
}

// takeSync changes a room's mirror, or asks for the whole view after a gap. It returns what Options.OnSync has to get, if anything.
func (c *Client) takeSync(topic string, payload []byte) *Sync {
	c.mu.Lock()
	defer c.mu.Unlock()

	r := c.rooms[topic]
	if r == nil || !r.isWanted {
		return nil
	}

	hadView := r.mirror.HasView()
	changes, err := r.mirror.Take(payload)
	if err != nil && !slices.Contains(c.calls, r.asking) {
		r.asking = &Pending{topic: topic, event: delta.Event, payload: protocol.AppendMap(nil, 0), done: make(chan struct{})}
		c.begin(c.ctx, r.asking, len(c.calls))
		c.flush()
	}

	if !hadView && r.mirror.HasView() {
		close(r.hasView)
	}
	if changes == nil || c.opts.OnSync == nil {
		return nil
	}
	return &Sync{Topic: topic, State: r.mirror.View(), Changes: changes}
}
