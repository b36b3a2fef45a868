package core

import (
	"context"
	"slices"
	"time"

	"gamed/internal/base/sched"
	"gamed/internal/base/wait"
	"gamed/internal/entity"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/player"
	"gamed/internal/shard"
	"gamed/internal/store"
)

// A guest's entity in memory expires by itself. Guests that are only in the store must be found by a scan, so each node reads its
// partitions in turn: once a day if guest tokens last 30 days. The same sweep wakes stored players whose state for a game must be deleted
// when that game's room closes.

const (
	minSweepPeriod = 5 * time.Second
	maxSweepPeriod = 24 * time.Hour
	sweepPause     = time.Millisecond // after each entity that is woken
)

func (c *Core) needsSweep() bool {
	hasPartsThatEnd := func(g *part.Game) bool { return g.PlayerParts == part.EndWithRoom }
	return c.opt.Guests.TokenTTL > 0 || slices.ContainsFunc(slices.Collect(sched.Values(c.Players.Games)), hasPartsThatEnd)
}

// sweepStore wakes the stored entities that have expired, until ctx is done.
func (c *Core) sweepStore(ctx context.Context) {
	period := min(max(c.opt.Guests.TokenTTL/30, minSweepPeriod), maxSweepPeriod)
	if c.opt.Guests.TokenTTL == 0 {
		period = maxSweepPeriod
	}
	turnLength := period / shard.Partitions
	turnAt := func(now time.Time) int64 { return now.UnixNano() / int64(turnLength) } // by wall time, so restarts skip few turns

	last := turnAt(time.Now())
	for range wait.Ticks(ctx, max(turnLength, wait.Tick)) {
		current := turnAt(time.Now())
		for turn := max(last, current-shard.Partitions) + 1; turn <= current; turn++ {
			isDaily := turn/shard.Partitions%int64(maxSweepPeriod/period) == 0
			c.wakeEndedEntities(ctx, uint16(turn%shard.Partitions), isDaily)
		}
		last = current
	}
}

// wakeEndedEntities wakes the stored entities of a partition that seem to have expired, and deletes nothing itself. Each entity decides,
// because its expiry time may have been extended without being persisted yet.
func (c *Core) wakeEndedEntities(ctx context.Context, partition uint16, checksRooms bool) {
	if !c.Partitions.Owns(partition) {
		return
	}

	var ended []string
	now := time.Now()
	_ = c.opt.Store.Scan(ctx, partition, func(r store.Record, damage error) error { // what is missed comes in the next period
		end := entity.EndOf(r.Sections)
		hasExpired := !end.IsZero() && entity.TimeLeft(end, now, c.opt.Clock) < 0
		needsCheck := checksRooms && player.HasPartThatEnds(r.Sections, c.Players.Games)
		if damage == nil && (hasExpired || needsCheck) {
			ended = append(ended, r.Key)
		}
		return nil
	})

	for i := 0; i < len(ended) && wait.Sleep(ctx, sweepPause); i++ {
		_ = c.Router.Route(new(envelope.NewLifetime(ended[i])))
	}
}
