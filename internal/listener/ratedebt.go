package listener

import (
	"maps"
	"sync"
)

// rateDebts remembers how much of the rate a player has used, from one connection to the next. Otherwise a client could reconnect to get a
// new allowance. Each node counts for itself.
type rateDebts struct {
	mu      sync.Mutex       // guards the fields below
	conns   map[string]*Conn // the newest connection of each player
	fullAt  map[string]int64 // players without a connection: when their whole allowance is available again, on the clock
	sweptAt int64
}

func (d *rateDebts) init() {
	d.conns = map[string]*Conn{}
	d.fullAt = map[string]int64{}
}

// transferDebtTo makes c the player's newest connection, and charges it for what earlier ones have used.
func (d *rateDebts) transferDebtTo(c *Conn, now int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.evictExpired(now)
	if until, ok := d.fullAt[c.player]; ok {
		delete(d.fullAt, c.player)
		c.addRateDebt(until - now)
	}
	d.conns[c.player] = c
}

// transferDebtFrom passes what c has used on to the player's newest or next connection. Only c's owner calls it.
func (d *rateDebts) transferDebtFrom(c *Conn, now int64) {
	c.applyRateDebt(now)
	d.mu.Lock()
	defer d.mu.Unlock()

	d.evictExpired(now)
	newest := d.conns[c.player]
	if newest == c {
		newest = nil
		delete(d.conns, c.player)
	}

	switch left := c.bucket.fullAt - now; {
	case left <= 0:
	case newest != nil:
		newest.addRateDebt(left)
	default:
		d.fullAt[c.player] = max(d.fullAt[c.player], now) + left
	}
}

// evictExpired removes players whose whole allowance is available again. It does so at most once a second. d.mu is held.
func (d *rateDebts) evictExpired(now int64) {
	if now-d.sweptAt < ratePause {
		return
	}
	d.sweptAt = now
	maps.DeleteFunc(d.fullAt, func(_ string, until int64) bool { return until <= now })
}

// addRateDebt charges c for what another connection of the player has used. It takes effect with the next frame.
func (c *Conn) addRateDebt(usedNanos int64) {
	if usedNanos > 0 {
		c.rateDebt.Add(usedNanos)
	}
}

// applyRateDebt takes the debt over into the bucket. Only the owner calls it.
func (c *Conn) applyRateDebt(now int64) {
	if c.rateDebt.Load() != 0 {
		c.bucket.fullAt = max(c.bucket.fullAt, now) + c.rateDebt.Swap(0)
	}
}
