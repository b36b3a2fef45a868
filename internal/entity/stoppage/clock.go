// Package stoppage implements a room's play clock, which does not count the time that players lose to server outages and lag. Football
// calls that stoppage time. docs/how-it-works/fairness.md explains the rules.
//
// The room probes the nodes of its members, one probe at a time. A node replies when it has read its sockets and written the room's earlier
// pushes. Stoppage time has two parts:
//
//   - Outages stop the clock, and add up. Only the cluster's shard table and a node's own [StallDetector] are evidence of one.
//   - Any other delay is lag. Clients can cause it, so only two delays count for a countdown: the time from its start until its first
//     probe is back, and that of the slowest later probe.
//
// A [Clock] is a state machine without goroutines, for one room. All its times are on the cluster's clock.
package stoppage

import (
	"slices"
	"time"

	"gamed/internal/base/timing"
	"gamed/internal/part"
	"gamed/internal/shard"
)

const (
	// Tolerance is the longest delay of a probe that does not count as lag.
	Tolerance = 100 * time.Millisecond
	// FineInterval is the shortest pause between two probes. A delay below FineInterval + Tolerance may go unnoticed, and
	// crowd.NetworkAllowance covers it.
	FineInterval = 100 * time.Millisecond

	returnGrace    = 500 * time.Millisecond // lets the last player who reconnects get the state and resend an answer
	settleInterval = 25 * time.Millisecond  // between two probes while a countdown waits only for open calls
)

// Clock is the play clock of one room. The zero value runs, and has no countdown.
type Clock struct {
	countdowns   []*Countdown
	bookedUntil  time.Time // when the last probe completed. All earlier time is accounted for, as played or as stoppage
	stoppedSince time.Time // the beginning of the outage; zero if there is none
	graceEndsAt  time.Time // only a probe that is sent after this time can end the outage
	returnWait   returnWait
	isBlocked    bool // the room has stopped the clock for a reason that clock probes do not show

	phase     probePhase
	dueAt     time.Time     // when the next probe has to be sent, or the open one had to
	sentAt    time.Time     // of the open probe
	lastDelay time.Duration // of the last probe that completed
	hasNews   bool          // a countdown has changed since the open probe left, so the next one follows at once
}

type probePhase uint8

const (
	idle probePhase = iota // nobody watches the nodes
	scheduled
	open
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
	Played, Stoppage time.Duration      // up to Clock.bookedUntil
	Excused          shard.PartitionSet // partitions that had no owner while time was played
	ClosingTime      time.Time          // calls that a gateway reads after this time do not count; zero if none is in force
	HadClosingTime   bool               // it has had a closing time, so nodes may still enforce one that was canceled

	phase                  countdownPhase
	openingLag, slowestLag time.Duration // both are included in Stoppage
}

type countdownPhase uint8

const (
	started countdownPhase = iota // no probe has been sent since the start
	opening                       // the first probe is in flight
	running
	closing  // the time is up, and the probe that sets the closing time is in flight
	settling // it waits for the calls from before the closing time
	expired
)

// IsExpired reports whether Clock.Confirm has returned the countdown, and no outage has canceled that.
func (cd *Countdown) IsExpired() bool { return cd.phase == expired }

// ClosingTimeMS returns ClosingTime in the unit of envelope.Envelope.Received, or 0.
func (cd *Countdown) ClosingTimeMS() uint64 { return uint64(max(cd.ClosingTime.UnixMilli(), 0)) }

// play accounts for elapsed time without an outage, of which lag was spent waiting for a probe.
func (cd *Countdown) play(elapsed, lag time.Duration) {
	before := cd.openingLag + cd.slowestLag
	switch cd.phase {
	case started, opening: // the first probe may have to wait for an earlier one, and the question may be delayed for both times
		cd.openingLag += min(lag, elapsed)
	case running, closing:
		cd.slowestLag = max(cd.slowestLag, min(lag, elapsed))
	case settling, expired: // no answer that counts can be delayed any more
	}

	added := cd.openingLag + cd.slowestLag - before
	cd.Stoppage += added
	cd.Played += elapsed - added
}

// advance moves the countdown to its next phase after a probe that completed without an outage.
func (cd *Countdown) advance(now time.Time, found *Findings) {
	cd.Excused.AddAll(&found.Ownerless)
	if cd.phase == opening {
		cd.phase = running
	}
	if cd.phase == closing {
		cd.phase = settling
		cd.ClosingTime = found.ReadUntil
		cd.HadClosingTime = true
	}

	hasOpenCall := !found.OldestOpenCall.IsZero() && !found.OldestOpenCall.After(cd.ClosingTime)
	if cd.phase == settling && (!hasOpenCall || now.Sub(cd.ClosingTime) >= timing.InputTimeout) {
		cd.phase = expired
	}
}

// Start begins a countdown, in place of one with the same key.
func (c *Clock) Start(now time.Time, key Key, length time.Duration) {
	// A round's first probe leaves right behind its question, and replaces an open probe that no countdown needs. That of a timer waits its
	// turn: if a client could restart the timer again and again, no probe would ever complete.
	if key.IsRound && c.phase == open && len(c.countdowns) == 0 {
		c.phase = scheduled
	}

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

// Read returns the state of a countdown. The time since the last probe is provisional: it may still turn out to be an outage.
func (c *Clock) Read(now time.Time, cd *Countdown) part.Countdown {
	preview := *cd
	c.book(now, &preview)
	return part.Countdown{StartedAt: cd.StartedAt, Left: preview.Length - preview.Played, Stoppage: preview.Stoppage}
}

// book adds the time since the last probe to a countdown.
func (c *Clock) book(now time.Time, cd *Countdown) {
	elapsed := max(min(now.Sub(c.bookedUntil), now.Sub(cd.StartedAt)), 0)
	if c.stoppedSince.IsZero() {
		cd.play(elapsed, c.lag(now))
	} else {
		cd.Stoppage += elapsed
	}
}

// lag returns for how long the servers may have held up a push or a call, judging by the probe that is due.
func (c *Clock) lag(now time.Time) time.Duration {
	switch delay := c.Delay(now); {
	case delay <= Tolerance:
		return 0
	case delay > c.lastDelay+Tolerance: // a sudden delay may have begun right after the last probe
		return now.Sub(c.bookedUntil)
	default:
		return delay
	}
}

// StoppedSince returns when the current outage began, or zero.
func (c *Clock) StoppedSince() time.Time { return c.stoppedSince }

// WaitingSince returns since when the clock has waited for the reply to a probe, or for the outcomes of calls that were received before a
// countdown's deadline. If it waits for neither, it returns now.
func (c *Clock) WaitingSince(now time.Time) time.Time {
	since := now.Add(-c.Delay(now))
	for _, cd := range c.countdowns {
		if cd.phase == settling {
			since = earlier(since, cd.ClosingTime)
		}
	}
	return since
}

// Delay returns for how long the reply to a probe has been due.
func (c *Clock) Delay(now time.Time) time.Duration {
	if c.phase == idle {
		return 0
	}
	return max(now.Sub(c.dueAt), 0)
}

// RecordOutage records that a node has failed at some time since the last probe.
func (c *Clock) RecordOutage(now time.Time) {
	c.stop(now)
	c.extendGrace(now)
	if c.Delay(now) < timing.LongStall {
		return
	}

	c.extendGrace(now.Add(timing.RetryGrace))
	if c.IsAwaitingPlayers() { // they could not return meanwhile
		c.returnWait = newReturnWait(now)
	}
}

// AwaitPlayers stops the clock until PlayersAreBack, or until the players have had timing.ReturnTimeout to reconnect. The timeout is
// extended by the duration of the next probe, and by that of the slowest later one.
func (c *Clock) AwaitPlayers(now time.Time) {
	c.returnWait = newReturnWait(now)
	c.RecordOutage(now)
}

// IsAwaitingPlayers reports whether AwaitPlayers is in force.
func (c *Clock) IsAwaitingPlayers() bool { return c.returnWait.isActive() }

// PlayerReturned records the return of an awaited player. The clock waits beyond timing.ReturnTimeout while enough of them are returning.
func (c *Clock) PlayerReturned(now time.Time, stillAwaited int) {
	if c.IsAwaitingPlayers() {
		c.returnWait.countReturn(now, stillAwaited)
	}
}

// PlayersAreBack ends AwaitPlayers.
func (c *Clock) PlayersAreBack(now time.Time) {
	if c.IsAwaitingPlayers() {
		c.returnWait = returnWait{}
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

// IsWaiting reports whether the clock is stopped by AwaitPlayers or SetBlocked.
func (c *Clock) IsWaiting() bool { return c.isBlocked || c.IsAwaitingPlayers() }

// stop begins an outage. It cancels the countdowns' closing times, because players who reconnect resend their answers.
func (c *Clock) stop(now time.Time) {
	if !c.stoppedSince.IsZero() {
		return
	}

	c.probeAtOnce(now)
	c.stoppedSince = c.bookedUntil
	for _, cd := range c.countdowns {
		cd.phase = min(cd.phase, running)
		cd.ClosingTime = time.Time{}
	}
}

func (c *Clock) extendGrace(until time.Time) {
	if until.After(c.graceEndsAt) {
		c.graceEndsAt = until
	}
}

// Watch makes the clock schedule probes of the nodes even if no countdown is running. So it detects an outage that begins before the next
// countdown starts.
func (c *Clock) Watch(now time.Time) {
	if c.phase == idle {
		c.probeAtOnce(now)
	}
}

// StopWatching ends the probes, unless a countdown or an ongoing outage needs them.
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
	case scheduled:
		if now.Before(c.dueAt) {
			c.dueAt = now
		}
	case open:
		c.hasNews = true
	}
}

// NextProbe returns when BeginProbe has to be called. ok is false while a probe is open, or none is needed.
func (c *Clock) NextProbe() (at time.Time, ok bool) { return c.dueAt, c.phase == scheduled }

// BeginProbe records that a probe is sent. It replaces any probe that is still unanswered. BeginProbe reports whether the nodes have to
// include their clients' open calls in their replies.
func (c *Clock) BeginProbe(now time.Time) (wantsCalls bool) {
	c.sentAt = now
	c.hasNews = false
	c.phase = open
	for _, cd := range c.countdowns {
		if c.stoppedSince.IsZero() && cd.phase < closing && c.Read(now, cd).Left <= 0 {
			cd.phase = closing
		}
		cd.phase = max(cd.phase, opening)
		wantsCalls = wantsCalls || cd.phase == closing || cd.phase == settling
	}
	return wantsCalls
}

// ClosingTimes returns the ClosingTime list for a probe. It covers each round that has had a deadline for calls, and whose sum the room is
// not collecting yet.
func (c *Clock) ClosingTimes() (list []ClosingTime) {
	for _, cd := range c.countdowns {
		if cd.IsRound && cd.HadClosingTime && cd.phase != expired {
			list = append(list, ClosingTime{Round: cd.Name, At: cd.ClosingTimeMS()})
		}
	}
	return list
}

// Findings are the combined replies of all nodes to a probe.
type Findings struct {
	ReadUntil      time.Time          // the latest moment at which a node had read all its sockets
	OldestOpenCall time.Time          // when that call was received; zero: none is open, or the probe did not ask
	Ownerless      shard.PartitionSet // the partitions that no node could answer for
}

// Confirm records that all nodes have replied to the open probe, and schedules the next one, at most interval later. It returns the
// countdowns that have expired, ordered by their deadline for calls (Countdown.ClosingTime). Every call that was received before that
// deadline has its outcome. The countdowns stay until Remove.
func (c *Clock) Confirm(now time.Time, found *Findings, interval time.Duration) (due []*Countdown) {
	c.returnWait.confirm(now, c.sentAt, c.Delay(now))
	if !c.IsWaiting() && c.sentAt.After(c.graceEndsAt) {
		c.stoppedSince = time.Time{}
	}

	for _, cd := range c.countdowns {
		c.book(now, cd)
		if !c.stoppedSince.IsZero() || cd.IsExpired() {
			continue
		}
		cd.advance(now, found)
		if cd.IsExpired() {
			due = append(due, cd)
		}
	}
	slices.SortStableFunc(due, func(a, b *Countdown) int { return a.ClosingTime.Compare(b.ClosingTime) })

	c.lastDelay = c.Delay(now)
	c.bookedUntil = now
	c.dueAt = now.Add(max(c.nextProbeAt(interval).Sub(now), 0))
	c.phase = scheduled
	return due
}

func (c *Clock) nextProbeAt(interval time.Duration) time.Time {
	if c.hasNews {
		return c.bookedUntil
	}
	if !c.stoppedSince.IsZero() {
		return c.sentAt.Add(FineInterval)
	}

	next := c.sentAt.Add(interval)
	for _, cd := range c.countdowns {
		if cd.phase == settling {
			next = earlier(next, c.sentAt.Add(settleInterval))
		} else if cd.phase != expired {
			next = earlier(next, c.bookedUntil.Add(cd.Length-cd.Played))
		}
	}
	return next
}
