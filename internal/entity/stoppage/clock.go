// Package stoppage has a room's play clock, which stands still while the servers are in the players' way. Football calls the time that
// is added for it stoppage time. docs/adr/0095 has the reasons.
//
// The room probes the nodes of its members. A node answers when it has read its sockets and written the room's earlier pushes. The time
// between two probes counts as played only if the second one was answered promptly:
//
//	probes   |  |  |  |··············|  |  |  |
//	clock    played   ^   stoppage   ^  played
//	         last known to be well   answered
//
// A [Clock] is a step machine without goroutines, for one room. All its times are on the cluster's clock.
package stoppage

import (
	"slices"
	"time"

	"gamed/internal/part"
	"gamed/internal/shard"
)

const (
	// Tolerance is the longest time from when a probe is due to its last answer, without a stoppage.
	Tolerance = 100 * time.Millisecond
	// FineInterval is the shortest pause between two probes. A delay below FineInterval + Tolerance may go unnoticed, and
	// part.NetworkAllowance covers it.
	FineInterval = 100 * time.Millisecond
	// ReturnTimeout is how long the clock waits for players whose sockets the servers have lost. It runs only while the nodes are well.
	ReturnTimeout = 15 * time.Second
	// LongStall is a delay of a probe after which clients may have given up their sockets and calls.
	LongStall = 3 * time.Second
	// InputTimeout is how long the clock waits for calls that a node has not answered. It is above the 30 s after which the players of a
	// blocked worker are served elsewhere.
	InputTimeout = 45 * time.Second

	returnGrace    = 500 * time.Millisecond // for the last player who is back to get the state, and send an answer again
	retryGrace     = 2 * time.Second        // after a LongStall, for clients to repeat the calls that have failed
	settleInterval = 25 * time.Millisecond  // between two probes while a countdown waits only for open calls
)

// Clock is the play clock of one room. The zero value runs, and has no countdown.
type Clock struct {
	countdowns   []*Countdown
	bookedUntil  time.Time // all time before is booked, as played or as stoppage
	stoppedSince time.Time // zero: the clock runs
	graceEndsAt  time.Time // a probe that leaves earlier cannot end a stoppage
	isBlocked    bool      // see SetBlocked

	returnTimeLeft time.Duration // 0: no player is awaited

	phase      probePhase
	dueAt      time.Time // when the next probe has to leave, or the open one had to
	sentAt     time.Time // of the open probe
	answeredAt time.Time // when the last probe was complete
	wasLate    bool      // the last probe
	hasNews    bool      // a countdown has changed since the open probe left, so the next one follows at once
}

type probePhase uint8

const (
	idle probePhase = iota // nobody watches the nodes
	scheduled
	open
	openForCalls // the open probe also asks for open calls, because a countdown ends with it
)

// Key names a countdown. Timers and rounds have separate names.
type Key struct {
	Name    string `msgpack:"name"`
	IsRound bool   `msgpack:"round"`
}

// Countdown is a span of play time.
type Countdown struct {
	Key
	StartedAt        time.Time
	Length           time.Duration
	Played, Stoppage time.Duration      // up to the time that the clock has booked
	Excused          shard.PartitionSet // partitions that had no owner while time was played
	IsExpired        bool               // Clock.Confirm has returned it

	callsBefore time.Time // it is due, and waits for the calls that came before this moment; zero: it is not due
}

// Start begins a countdown, in place of one with the same key.
func (c *Clock) Start(now time.Time, key Key, length time.Duration) {
	c.Remove(key)
	c.countdowns = append(c.countdowns, &Countdown{Key: key, StartedAt: now, Length: max(length, 0)})
	c.probeAtOnce(now)
}

// Shorten reduces the length of a countdown, counted from its start. It does nothing if there is none, or a shorter one.
func (c *Clock) Shorten(now time.Time, key Key, length time.Duration) {
	if cd := c.Find(key); cd != nil && length < cd.Length {
		cd.Length = max(length, 0)
		c.probeAtOnce(now)
	}
}

// Reopen makes an expired countdown wait once more for the players and their calls.
func (c *Clock) Reopen(now time.Time, cd *Countdown) {
	cd.IsExpired = false
	cd.callsBefore = time.Time{}
	c.probeAtOnce(now)
}

// Remove deletes a countdown, and reports whether there was one.
func (c *Clock) Remove(key Key) bool {
	before := len(c.countdowns)
	c.countdowns = slices.DeleteFunc(c.countdowns, func(cd *Countdown) bool { return cd.Key == key })
	return len(c.countdowns) < before
}

// PutBack undoes Remove.
func (c *Clock) PutBack(cd *Countdown) { c.countdowns = append(c.countdowns, cd) }

// Find returns a countdown, or nil.
func (c *Clock) Find(key Key) *Countdown {
	for _, cd := range c.countdowns {
		if cd.Key == key {
			return cd
		}
	}
	return nil
}

// Countdowns returns all countdowns, the oldest first. The caller must not change the slice.
func (c *Clock) Countdowns() []*Countdown { return c.countdowns }

// Read returns where a countdown stands. The time since the last probe is provisional: a late answer turns it into stoppage.
func (c *Clock) Read(now time.Time, cd *Countdown) part.Countdown {
	reading := part.Countdown{StartedAt: cd.StartedAt, Left: cd.Length - cd.Played, Stoppage: cd.Stoppage}
	if c.StoppedSince(now).IsZero() {
		reading.Left -= c.unbookedTime(cd, now)
	} else {
		reading.Stoppage += c.unbookedTime(cd, now)
	}
	return reading
}

func (c *Clock) unbookedTime(cd *Countdown, until time.Time) time.Duration {
	return max(min(until.Sub(c.bookedUntil), until.Sub(cd.StartedAt)), 0)
}

// StoppedSince returns when the present stoppage began; zero: the clock runs.
func (c *Clock) StoppedSince(now time.Time) time.Time {
	if c.stoppedSince.IsZero() && c.Delay(now) > Tolerance {
		return c.bookedUntil
	}
	return c.stoppedSince
}

// Delay returns for how long the answer to a probe has been due.
func (c *Clock) Delay(now time.Time) time.Duration {
	if c.phase == idle {
		return 0
	}
	return max(now.Sub(c.dueAt), 0)
}

// AwaitPlayers stops the clock until PlayersAreBack, or for ReturnTimeout.
func (c *Clock) AwaitPlayers(now time.Time) {
	c.returnTimeLeft = ReturnTimeout
	c.stop(now)
}

// IsAwaitingPlayers reports whether AwaitPlayers is in force.
func (c *Clock) IsAwaitingPlayers() bool { return c.returnTimeLeft > 0 }

// PlayersAreBack ends AwaitPlayers.
func (c *Clock) PlayersAreBack(now time.Time) {
	if c.IsAwaitingPlayers() {
		c.returnTimeLeft = 0
		c.extendGrace(now.Add(returnGrace))
	}
}

// SetBlocked stops the clock for a reason that probes do not show, or ends that. The caller bounds the time.
func (c *Clock) SetBlocked(now time.Time, isBlocked bool) {
	switch {
	case isBlocked == c.isBlocked:
	case isBlocked:
		c.stop(now)
	default:
		c.extendGrace(now.Add(returnGrace))
	}
	c.isBlocked = isBlocked
}

// IsWaiting reports whether the clock stands for AwaitPlayers or SetBlocked.
func (c *Clock) IsWaiting() bool { return c.isBlocked || c.IsAwaitingPlayers() }

func (c *Clock) stop(now time.Time) {
	if c.stoppedSince.IsZero() {
		c.probeAtOnce(now)
		c.stoppedSince = c.bookedUntil
	}
}

func (c *Clock) extendGrace(until time.Time) {
	if until.After(c.graceEndsAt) {
		c.graceEndsAt = until
	}
}

// Watch makes the clock ask for probes, although it may have no countdown. So it knows of a stoppage before the next one begins.
func (c *Clock) Watch(now time.Time) {
	if c.phase == idle {
		c.probeAtOnce(now)
	}
}

// StopWatching ends the probes, unless a countdown or a stoppage needs them.
func (c *Clock) StopWatching() {
	if c.phase == scheduled && len(c.countdowns) == 0 && c.stoppedSince.IsZero() {
		c.phase = idle
	}
}

func (c *Clock) probeAtOnce(now time.Time) {
	switch c.phase {
	case idle:
		c.phase = scheduled
		c.dueAt = now
		c.bookedUntil = now
		c.answeredAt = now
	case scheduled:
		if now.Before(c.dueAt) {
			c.dueAt = now
		}
	case open, openForCalls:
		c.hasNews = true
	}
}

// NextProbe returns when BeginProbe has to be called. ok is false while a probe is open, or none is needed.
func (c *Clock) NextProbe() (at time.Time, ok bool) { return c.dueAt, c.phase == scheduled }

// BeginProbe records that a probe leaves, in place of an open one. It reports whether the nodes have to say which calls are open.
func (c *Clock) BeginProbe(now time.Time) (wantsCalls bool) {
	c.sentAt = now
	c.hasNews = false
	c.phase = open
	isEnding := func(cd *Countdown) bool { return !cd.IsExpired && cd.Played+c.unbookedTime(cd, now) >= cd.Length }
	if !c.IsWaiting() && slices.ContainsFunc(c.countdowns, isEnding) {
		c.phase = openForCalls
	}
	return c.phase == openForCalls
}

// Findings are what all nodes together have answered to a probe.
type Findings struct {
	ReadUntil      time.Time          // the latest moment at which a node had read all its sockets
	OldestOpenCall time.Time          // when it came; zero: there is none, or the probe did not ask
	Ownerless      shard.PartitionSet // the partitions that no node could answer for
}

// Confirm records that all nodes have answered the open probe, and schedules the next one, at most interval later. It returns the
// countdowns that have expired: their time is played, and every call that came in that time is answered. They stay until Remove.
func (c *Clock) Confirm(now time.Time, found *Findings, interval time.Duration) (expired []*Countdown) {
	isLate := c.Delay(now) > Tolerance
	if c.Delay(now) >= LongStall {
		c.extendGrace(now.Add(retryGrace))
	}

	isWaiting := c.IsWaiting() || c.sentAt.Before(c.graceEndsAt)
	c.bookProbe(now, isWaiting, isLate)
	c.spendReturnTime(now, isLate)
	c.wasLate = isLate
	c.answeredAt = now

	for _, cd := range c.countdowns {
		switch {
		case cd.IsExpired:
		case isWaiting:
			cd.callsBefore = time.Time{} // those who come back send their calls again
		default:
			cd.Excused.AddAll(&found.Ownerless)
			if cd.IsExpired = c.hasExpired(cd, found); cd.IsExpired {
				expired = append(expired, cd)
			}
		}
	}

	c.scheduleNextProbe(now, interval)
	return expired
}

// bookProbe books the time that the answered probe accounts for.
func (c *Clock) bookProbe(now time.Time, isWaiting, isLate bool) {
	if !isWaiting && !isLate {
		c.stoppedSince = time.Time{}
		c.bookPlay(c.sentAt)
		return
	}

	c.stop(now)
	if c.wasLate && !isWaiting { // otherwise a node that is always behind would stop the clock for good
		c.bookStoppage(now.Add(-Tolerance))
		c.bookPlay(now)
	}
	c.bookStoppage(now)
}

func (c *Clock) bookPlay(until time.Time) {
	for _, cd := range c.countdowns {
		cd.Played += c.unbookedTime(cd, until)
	}
	c.advanceBookedTime(until)
}

func (c *Clock) bookStoppage(until time.Time) {
	for _, cd := range c.countdowns {
		cd.Stoppage += c.unbookedTime(cd, until)
	}
	c.advanceBookedTime(until)
}

func (c *Clock) advanceBookedTime(until time.Time) {
	if until.After(c.bookedUntil) {
		c.bookedUntil = until
	}
}

// spendReturnTime counts the time in which awaited players could have come back. They could not while a node was behind.
func (c *Clock) spendReturnTime(now time.Time, isLate bool) {
	spent := min(now.Sub(c.answeredAt), FineInterval+Tolerance)
	if isLate {
		spent = Tolerance
	}
	c.returnTimeLeft = max(c.returnTimeLeft-spent, 0)
}

func (c *Clock) hasExpired(cd *Countdown, found *Findings) bool {
	isConfirmed := c.phase == openForCalls && !cd.StartedAt.After(c.sentAt)
	if !isConfirmed || cd.Played < cd.Length {
		return false
	}
	if cd.callsBefore.IsZero() {
		cd.callsBefore = found.ReadUntil
	}

	hasOpenCall := !found.OldestOpenCall.IsZero() && !found.OldestOpenCall.After(cd.callsBefore)
	return !hasOpenCall || cd.Played-cd.Length >= InputTimeout
}

func (c *Clock) scheduleNextProbe(now time.Time, interval time.Duration) {
	next := c.sentAt.Add(interval)
	switch {
	case c.wasLate || c.hasNews:
		next = now
	case !c.stoppedSince.IsZero():
		next = c.sentAt.Add(FineInterval)
	default:
		next = c.earliestEnd(next)
	}

	c.phase = scheduled
	c.dueAt = next
	if next.Before(now) {
		c.dueAt = now
	}
}

// earliestEnd returns when the first countdown may expire, or limit if that is earlier.
func (c *Clock) earliestEnd(limit time.Time) time.Time {
	for _, cd := range c.countdowns {
		end := c.bookedUntil.Add(cd.Length - cd.Played)
		if cd.Played >= cd.Length {
			end = c.sentAt.Add(settleInterval)
		}
		if !cd.IsExpired && end.Before(limit) {
			limit = end
		}
	}
	return limit
}
