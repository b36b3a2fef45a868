package core

import (
	"time"

	"gamed/internal/base/budget"
	"gamed/internal/base/timing"
	"gamed/internal/entity"
	"gamed/internal/envelope"
	"gamed/internal/player"
	"gamed/internal/replica"
	"gamed/internal/room"
	"gamed/internal/shard"
	"gamed/internal/store/state"
)

// The store may have more sessions than fit into memory, for example after an attack on larger nodes. So a start from the store loads only
// some of the entities that merely wait for a client. The others get an alarm. Any message loads them earlier, such as a client's resume.
// Entities with other work are always loaded: interrupted transfers, running rooms and contestants. See docs/adr/0198.

const (
	// A start loads waiting entities until it has taken this fraction of the limit. The copies of other nodes' partitions come on top.
	waitingShare = 16
	// The members of a show may fill twice as much. They need a bound too, because anybody can join a show that nobody has opened.
	followerShare = 8
	// Postponed sessions end at a rate of this fraction of the limit per second, because each loads its rooms to leave them.
	expiryShare = 256
	// A postponed room is loaded this long after the sessions before it have ended. It then finds the members that have no session at all.
	postponedRoomDelay = 10 * time.Minute
	// startGap is the time without a stored entity after which the next one belongs to another start.
	startGap = time.Minute
)

// postponer decides which entities a start from the store leaves there. It belongs to the goroutine that scans the store.
type postponer struct {
	core        *Core
	lastAt      time.Time
	loadedBytes int           // of all entities that this start has loaded
	backlog     time.Duration // how long it takes to end the sessions that this start has postponed
}

// postpone implements replica.StoreWriterOptions.Postpone.
func (p *postponer) postpone(key string, s state.Sections) (alarm replica.Alarm, followedTopics []string) {
	opt := &p.core.opt
	_, isPlayer := envelope.PlayerOf(key)
	isWaiting, followsRoom := room.OnlyAwaitsMembers(s), false
	if isPlayer {
		isWaiting, followsRoom = player.OnlyAwaitsClient(s, opt.Games)
	}

	now := time.Now()
	if now.Sub(p.lastAt) >= startGap {
		*p = postponer{core: p.core}
	}
	p.lastAt = now

	// A player's alarm means that its session has expired, so it cannot stand for an earlier timer too.
	expiresAt := opt.Clock.Of(now).Add(opt.SessionTTL + timing.DisplacedGrace + p.backlog)
	alarm = replica.NewAlarm(expiresAt, false)
	timer := entity.AlarmOf(s)
	isNeeded := !isWaiting || entity.HasWork(s) || timer != 0 && timer < alarm
	if isNeeded || p.hasRoom(followsRoom) {
		p.loadedBytes += player.StoredBytes(s)
		return 0, nil
	}

	if isPlayer {
		p.backlog += time.Duration(player.StoredBytes(s)) * time.Second / time.Duration(opt.Memory.Share(expiryShare))
		followedTopics = player.SettledTopics(s) // the export of a finished show must find its contestants
		return replica.NewAlarm(expiresAt, len(followedTopics) > 0), followedTopics
	}
	alarm = replica.NewAlarm(expiresAt.Add(postponedRoomDelay), false)
	if timer != 0 {
		return min(alarm, timer), nil
	}
	return alarm, nil
}

// hasRoom goes by estimates too, because no measurement shows the postponed rooms that a session loads when it ends.
func (p *postponer) hasRoom(followsRoom bool) bool {
	memory := p.core.opt.Memory
	if followsRoom {
		return p.loadedBytes < memory.Share(followerShare) && memory.Level() < budget.Critical
	}
	return p.loadedBytes < memory.Share(waitingShare) && memory.Level() == budget.Ample
}

// buildStoredEntity implements replica.StoreWriterOptions.Build. While memory is tight, a player drops its history at once.
func (c *Core) buildStoredEntity(key string) {
	c.Workers.Activate([]string{key}, func() {})
	if c.opt.Memory.Level() == budget.Ample {
		return
	}

	_ = c.Workers.WithEntity(key, func(w *shard.Worker, e shard.Entity) { // it fails only on shutdown
		if p, isPlayer := e.(*player.Entity); isPlayer {
			w.WithEntity(key, func(shard.Entity) { p.TrimHistory(w) })
		}
	})
}

// expireStoredSession ends a postponed session, unless a message has loaded its player meanwhile. That may have been its client's resume.
func (c *Core) expireStoredSession(key string, done func()) {
	c.Workers.Visit(key, func(w *shard.Worker, wasInMemory bool) {
		if !wasInMemory {
			w.WithEntity(key, func(e shard.Entity) { e.(*player.Entity).ExpireSession(w) })
		}
	}, func(bool) { done() })
}
