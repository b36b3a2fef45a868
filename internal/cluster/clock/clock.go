// Package clock synchronizes time across the nodes of a cluster, despite clock skew between their machines. Entities read this time, and
// they write it into their states.
//
// The clocks of machines differ by seconds or by hours, and people set them while the machine runs. Suppose that a question is open until
// "12:00:10". A machine whose clock is ten seconds ahead would close it at once. So the nodes agree on a time. Each node counts from its
// own start, with its monotonic clock, and follows the longest-standing member of the table. Heartbeats carry the time (see package
// cluster).
//
// Games, their deadlines and PONG use this cluster time. Tokens, bans, certificates, logs and file names use the machine's time of day. The
// two part when somebody sets a machine's clock, or when it sleeps, so never compare one with the other.
//
//	c := clock.New()
//	c.Follow(reference, rtt, now, true) // a node that has just joined adopts the cluster's time
//	at := c.Of(time.Now())           // this moment in cluster time; the nodes agree to a few milliseconds
package clock

import (
	"os"
	"sync"
	"sync/atomic"
	"time"
)

// Clock converts between the time of this process and the time of the cluster. Its methods may be called from any goroutine. A nil Clock
// uses the machine's own time.
type Clock struct {
	startedAt time.Time
	offset    atomic.Int64 // nanoseconds that the cluster's time is ahead of startedAt plus the time that has passed since

	mu             sync.Mutex // guards lastFollowedAt, and changes of offset
	lastFollowedAt time.Time  // when Follow was last called
}

// New returns a clock that shows the machine's time until Follow is called. The environment variable GAMED_FAULT=clock:DURATION sets it
// ahead by DURATION. Tests use that to simulate clock skew.
func New() *Clock {
	c := &Clock{startedAt: time.Now()}
	c.lastFollowedAt = c.startedAt
	if setting := os.Getenv("GAMED_FAULT"); len(setting) > 6 && setting[:6] == "clock:" {
		ahead, _ := time.ParseDuration(setting[6:]) // a malformed duration counts as 0
		c.offset.Store(int64(ahead))
	}
	return c
}

// Of converts a moment of this process to cluster time. The moment must come from time.Now: then it has a monotonic reading, and the result
// stays right when somebody sets the machine's clock.
func (c *Clock) Of(local time.Time) time.Time {
	if c == nil {
		return local
	}
	return c.startedAt.Add(local.Sub(c.startedAt) + time.Duration(c.offset.Load()))
}

// Skew returns how far the machine's time of day is ahead of cluster time. The moment must come from time.Now.
func (c *Clock) Skew(local time.Time) time.Duration {
	return local.Round(0).Sub(c.Of(local).Round(0)) // with monotonic readings, Sub would not see that the machine's clock was set
}

// slew limits how fast the clock is corrected backwards: by 1/slew of the time that has passed. So the clock runs slower for a while, but
// never goes back.
const slew = 20

// Follow corrects the clock by the time of the node that the cluster follows. reference is that node's time. It was read during a heartbeat
// that took rtt and ended at now.
//
// It is unknown when within rtt the other node read its clock. So a difference of at most half of rtt is ignored, and of a larger one only
// the rest is corrected. A clock that is behind is set forward at once. A clock that is ahead runs slower for a while, because time must
// not go back for entities. With mayJumpBack the clock is set back at once, too; use that only on a node without entities.
func (c *Clock) Follow(reference time.Time, rtt time.Duration, now time.Time, mayJumpBack bool) {
	c.mu.Lock()
	defer c.mu.Unlock()

	behind := reference.Add(rtt / 2).Sub(c.Of(now))
	passed := max(now.Sub(c.lastFollowedAt), 0)
	c.lastFollowedAt = c.lastFollowedAt.Add(passed)

	switch tolerance := rtt / 2; {
	case behind > tolerance:
		behind -= tolerance
	case behind < -tolerance:
		behind += tolerance
		if !mayJumpBack {
			behind = max(behind, -passed/slew)
		}
	default:
		return
	}
	c.offset.Add(int64(behind))
}
