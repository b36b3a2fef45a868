package listener

import (
	"maps"
	"sync"
	"time"

	"gamed/internal/base/limit"
)

// playerRateUsage carries a player's rate limit usage from one connection to the next. Otherwise a client could reconnect to refill its
// bucket. Each node counts separately.
type playerRateUsage struct {
	mu      sync.Mutex              // guards the fields below
	conns   map[string]*Conn        // the newest connection of each player
	buckets map[string]limit.Bucket // the buckets of disconnected players
	sweptAt int64
}

func (d *playerRateUsage) init() {
	d.conns = map[string]*Conn{}
	d.buckets = map[string]limit.Bucket{}
}

// restoreUsageOnLogin makes c the player's newest connection, and charges it for what earlier ones have used.
func (d *playerRateUsage) restoreUsageOnLogin(c *Conn, now int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.evictExpired(now)
	if bucket, ok := d.buckets[c.player]; ok {
		delete(d.buckets, c.player)
		c.addInheritedRateUsage(bucket.Debt(now))
	}
	d.conns[c.player] = c
}

// saveUsageOnClose passes what c has used on to the player's newest or next connection. Only c's reader calls it.
func (d *playerRateUsage) saveUsageOnClose(c *Conn, now int64) {
	c.chargeInheritedRateUsage(now)
	d.mu.Lock()
	defer d.mu.Unlock()

	d.evictExpired(now)
	newest := d.conns[c.player]
	if newest == c {
		newest = nil
		delete(d.conns, c.player)
	}

	switch left := c.limiter.bucket.Debt(now); {
	case left <= 0:
	case newest != nil:
		newest.addInheritedRateUsage(left)
	default:
		bucket := d.buckets[c.player]
		bucket.AddDebt(now, left)
		d.buckets[c.player] = bucket
	}
}

// evictExpired removes players whose token bucket is full again. It does so at most once a second. d.mu is held.
func (d *playerRateUsage) evictExpired(now int64) {
	if now-d.sweptAt < ratePause {
		return
	}
	d.sweptAt = now
	maps.DeleteFunc(d.buckets, func(_ string, b limit.Bucket) bool { return b.IsFull(now) })
}

// addInheritedRateUsage charges c for what another connection of the player has used. It takes effect with the next frame.
func (c *Conn) addInheritedRateUsage(debt time.Duration) {
	if debt > 0 {
		c.inheritedRateUsage.Add(int64(debt))
	}
}

// chargeInheritedRateUsage charges the bucket for what other connections of the player have used. Only the reader calls it.
func (c *Conn) chargeInheritedRateUsage(now int64) {
	if c.inheritedRateUsage.Load() != 0 {
		c.limiter.bucket.AddDebt(now, time.Duration(c.inheritedRateUsage.Swap(0)))
	}
}
