package listener

import (
	"maps"
	"sync"
)

// tabs remember how much of the rate a player has used, from one connection to the next. Otherwise a client could reconnect to get a new
// allowance. Each node counts for itself.
type tabs struct {
	mu    sync.Mutex       // guards the fields below
	conns map[string]*Conn // the newest connection of each player
	owed  map[string]int64 // players without a connection: when their whole allowance is available again, on the clock
	swept int64
}

func (t *tabs) init() {
	t.conns = map[string]*Conn{}
	t.owed = map[string]int64{}
}

// open makes c the player's newest connection.
func (t *tabs) open(c *Conn, now int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.sweep(now)
	if until, ok := t.owed[c.player]; ok {
		delete(t.owed, c.player)
		c.owe(until - now)
	}
	t.conns[c.player] = c
}

// close passes what c has used on to the player's newest or next connection. Only c's owner calls it.
func (t *tabs) close(c *Conn, now int64) {
	c.settleDebt(now)
	t.mu.Lock()
	defer t.mu.Unlock()

	t.sweep(now)
	newest := t.conns[c.player]
	if newest == c {
		newest = nil
		delete(t.conns, c.player)
	}

	switch left := c.bucket.used - now; {
	case left <= 0:
	case newest != nil:
		newest.owe(left)
	default:
		t.owed[c.player] = max(t.owed[c.player], now) + left
	}
}

// sweep removes players whose whole allowance is available again. It does so at most once a second. t.mu is held.
func (t *tabs) sweep(now int64) {
	if now-t.swept < ratePause {
		return
	}
	t.swept = now
	maps.DeleteFunc(t.owed, func(_ string, until int64) bool { return until <= now })
}

// owe charges c for what another connection of the player has used. It takes effect with the next frame.
func (c *Conn) owe(used int64) {
	if used > 0 {
		c.debt.Add(used)
	}
}

// settleDebt takes the debt over into the bucket. Only the owner calls it.
func (c *Conn) settleDebt(now int64) {
	if c.debt.Load() != 0 {
		c.bucket.used = max(c.bucket.used, now) + c.debt.Swap(0)
	}
}
