package core

import (
	"context"
	"time"

	"gamed/internal/entity"
	"gamed/internal/envelope"
	"gamed/internal/shard"
	"gamed/internal/store"
	"gamed/internal/wait"
)

// An entity of guests that is in memory ends by itself. Those in the store have to be looked for, so each owner reads its partitions in
// turn: once a day for tokens of 30 days.

const (
	minGuestScanPeriod = 5 * time.Second
	maxGuestScanPeriod = 24 * time.Hour
	guestScanPause     = time.Millisecond // after each entity that is woken
)

// endStoredGuests wakes the stored entities whose end has come, until ctx ends.
func (c *Core) endStoredGuests(ctx context.Context) {
	period := min(max(c.opt.Guests.TokenTTL/30, minGuestScanPeriod), maxGuestScanPeriod)
	turnLength := period / shard.Partitions
	turnAt := func(now time.Time) int64 { return now.UnixNano() / int64(turnLength) } // so a node that restarts daily misses few

	last := turnAt(time.Now())
	for range wait.Ticks(ctx, max(turnLength, tickInterval)) {
		current := turnAt(time.Now())
		for turn := max(last, current-shard.Partitions) + 1; turn <= current; turn++ {
			c.wakeEndedEntities(ctx, uint16(turn%shard.Partitions))
		}
		last = current
	}
}

// wakeEndedEntities only sends a message. The entity decides, because the store may lack a renewal that it has.
func (c *Core) wakeEndedEntities(ctx context.Context, partition uint16) {
	if !c.Partitions.Owns(partition) {
		return
	}

	var ended []string
	now := c.opt.Clock.Of(time.Now())
	_ = c.opt.Store.Scan(ctx, partition, func(r store.Record, damage error) error { // what is missed comes in the next period
		if end := entity.EndOf(r.Sections); damage == nil && !end.IsZero() && end.Before(now) {
			ended = append(ended, r.Key)
		}
		return nil
	})

	for i := 0; i < len(ended) && wait.Sleep(ctx, guestScanPause); i++ {
		_ = c.Router.Route(new(envelope.NewLifetime(ended[i], time.Time{})))
	}
}
