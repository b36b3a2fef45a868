package measure

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"gamed/internal/base/wait"
	"gamed/protocol"
)

// Unsent is the code of a call that was due but never sent, because the player was still waiting for earlier replies at the end.
const Unsent = "unsent"

// unsentAfter is how late a call must be to count as unsent. The last calls of a test are often a little late.
const unsentAfter = time.Second

// simultaneous is how close together faults must be to share their waits. Nobody can tell which of them a later call has waited for.
const simultaneous = 500 * time.Millisecond

// Meter collects the calls of one process. It is safe for concurrent use.
type Meter struct {
	onSecond func(Second) // gets each second when it is over
	// Histograms of the current second.
	took, succeeded, outside, late, logins, resumes *Histogram
	sent, received                                  atomic.Int64 // bytes of the current second

	faults atomic.Pointer[[]time.Time] // when each was injected; replaced under mu
	pauses pauseLog

	eventsMu sync.Mutex // guards events and their fields
	events   map[eventKey]*eventMeter

	mu       sync.Mutex // guards the fields below
	current  Second     // the current second, without its histograms
	timeline Timeline
	players  []*Player
	// newFaults has the texts of the newest entries of faults, which are not assigned to a Second yet.
	newFaults []string
}

// NewMeter returns a meter. onSecond gets every second as soon as it is over; it may be nil.
func NewMeter(onSecond func(Second)) *Meter {
	if onSecond == nil {
		onSecond = func(Second) {}
	}
	return &Meter{onSecond: onSecond, took: NewHistogram(), succeeded: NewHistogram(), outside: NewHistogram(), late: NewHistogram(),
		logins: NewHistogram(), resumes: NewHistogram(), events: map[eventKey]*eventMeter{}}
}

// Start begins the first second. The returned function ends the last one.
func (m *Meter) Start() (stop func()) {
	began := time.Now()
	tick := time.NewTicker(beatEvery)
	m.recordBeat()
	quit := make(chan struct{})
	done := make(chan struct{})
	go func() {
		defer close(done)
		for secondEnd := time.Second; ; {
			select {
			case <-tick.C:
				m.recordBeat()
				// A busy process misses ticks. Catch up, so that its seconds stay aligned with those of the other processes.
				for ; secondEnd <= time.Since(began); secondEnd += time.Second {
					m.finishSecond(began.Add(secondEnd))
				}
			case <-quit:
				m.recordBeat()
				m.pauses.beat(time.Time{})
				m.finishSecond(time.Now().Add(time.Second))
				return
			}
		}
	}()
	return sync.OnceFunc(func() { tick.Stop(); close(quit); <-done })
}

// recordBeat counts a pause of this process as lateness, even if no call was due in it.
func (m *Meter) recordBeat() {
	if length := m.pauses.beat(time.Now()); length > 0 {
		m.late.Add(length)
	}
}

// finishSecond ends the current second, which was due to end at end.
func (m *Meter) finishSecond(end time.Time) {
	m.mu.Lock()
	s := m.current
	s.Faults = m.takeFaultsBefore(end)
	s.Took = m.took.Take()
	s.Succeeded = m.succeeded.Take()
	s.Outside = m.outside.Take()
	s.Late = m.late.Take()
	s.Logins = m.logins.Take()
	s.Resumes = m.resumes.Take()
	s.Sent = m.sent.Swap(0)
	s.Received = m.received.Swap(0)
	m.current = Second{At: s.At + 1, Players: s.Players}
	m.timeline.Add(s)
	m.mu.Unlock()
	m.onSecond(s)
}

// takeFaultsBefore removes the faults before end from newFaults, and returns them. A fault at 5 s races with the tick that ends second 4,
// so the fault's timestamp decides which second it belongs to. The caller holds mu.
func (m *Meter) takeFaultsBefore(end time.Time) (texts []string) {
	faults := m.faultTimes()
	for _, at := range faults[len(faults)-len(m.newFaults):] {
		if !at.Before(end) {
			break
		}
		texts = append(texts, m.newFaults[0])
		m.newFaults = m.newFaults[1:]
	}
	return texts
}

// Timeline returns all seconds that are over.
func (m *Meter) Timeline() *Timeline {
	m.mu.Lock()
	defer m.mu.Unlock()
	return &Timeline{Seconds: append([]Second(nil), m.timeline.Seconds...)}
}

// AddConnection adds a connection. The returned function removes it.
func (m *Meter) AddConnection() (remove func()) {
	add := func(n int) {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.current.Players += n
	}
	add(1)
	return func() { add(-1) }
}

// RecordSent counts bytes that a player has written to its connection.
func (m *Meter) RecordSent(bytes int) { m.sent.Add(int64(bytes)) }

// RecordReceived counts bytes that a player has read from its connection.
func (m *Meter) RecordReceived(bytes int) { m.received.Add(int64(bytes)) }

// RecordWelcome records how long it took to log in, or to resume a session on a new connection.
func (m *Meter) RecordWelcome(took time.Duration, resumed bool) {
	if resumed {
		m.resumes.Add(took)
	} else {
		m.logins.Add(took)
	}
}

// RecordCallOutsideStages records the latency of a call that began before or after the stages.
func (m *Meter) RecordCallOutsideStages(took time.Duration) { m.outside.Add(took) }

// RecordFault records that a fault is injected now. From then on the meter measures how long each player is not served.
func (m *Meter) RecordFault(text string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.newFaults = append(m.newFaults, text)
	m.faults.Store(new(append(m.faultTimes(), time.Now())))
}

func (m *Meter) faultTimes() []time.Time {
	if faults := m.faults.Load(); faults != nil {
		return *faults
	}
	return nil
}

// FaultWaits returns for each fault how long players waited for a reply or a push after it: for each player the longest time.
// A player who has not waited for anything is left out.
func (m *Meter) FaultWaits() []Bins {
	m.mu.Lock()
	defer m.mu.Unlock()

	out := make([]Bins, len(m.faultTimes()))
	for i := range out {
		h := NewHistogram()
		for _, p := range m.players {
			p.mu.Lock()
			if i < len(p.faultWaits) && p.faultWaits[i] > 0 {
				h.Add(p.faultWaits[i])
			}
			p.mu.Unlock()
		}
		out[i] = h.Take()
	}
	return out
}

// NewPlayer returns the measurements of one player.
func (m *Meter) NewPlayer() *Player {
	p := &Player{meter: m}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.players = append(m.players, p)
	return p
}

// Player tells one player when to call, and measures its calls. It is safe for concurrent use.
type Player struct {
	meter *Meter

	mu         sync.Mutex      // not the meter's: after a broadcast all players would queue for that one, and get their next push seconds late
	faultWaits []time.Duration // by fault
}

// Next waits until the next call of a schedule is due. It returns false when the stages are over, ctx ends or stop is closed.
func (p *Player) Next(ctx context.Context, stop <-chan struct{}, schedule *Schedule) (due time.Time, ok bool) {
	due, ok = schedule.nextDueTime()
	if !ok {
		return due, false
	}
	ok = p.Wait(ctx, stop, due)
	if !ok {
		p.countUnsentCalls(due, schedule)
	}
	return due, ok
}

// RunAt calls f on a new goroutine when a call is due, and records how late the generator woke up.
func (p *Player) RunAt(due time.Time, f func()) *time.Timer {
	return time.AfterFunc(time.Until(due), func() {
		p.meter.late.Add(time.Since(due))
		f()
	})
}

// Wait waits until a call is due, and records how late the generator woke up. It returns false when ctx ends or stop is closed. Any
// goroutine may call it.
func (p *Player) Wait(ctx context.Context, stop <-chan struct{}, due time.Time) bool {
	if left := time.Until(due); left > 0 {
		select {
		case <-time.After(left):
			p.meter.late.Add(time.Since(due))
			return true
		case <-stop:
		case <-ctx.Done():
		}
	}
	return !wait.IsClosed(stop) && ctx.Err() == nil
}

// countUnsentCalls counts the calls that were due long ago, but the player was still waiting for earlier replies.
func (p *Player) countUnsentCalls(due time.Time, schedule *Schedule) {
	for ok := true; ok && time.Since(due) > unsentAfter; due, ok = schedule.nextDueTime() {
		p.Done(due, Unsent, "")
	}
}

// Done counts a call that was due at a time and has just ended, with its code and the node that the player is connected to. Every outcome
// has a latency: a player who gets an error after 15 s has waited for 15 s.
func (p *Player) Done(due time.Time, code, node string) {
	now := time.Now()
	m := p.meter
	m.took.Add(now.Sub(due))
	if code == string(protocol.CodeOK) {
		m.succeeded.Add(now.Sub(due))
	}
	p.recordFaultWait(due, now)

	m.mu.Lock()
	defer m.mu.Unlock()
	m.current.countCall(code, node)
}

// RecordWait records the end of a wait that is no call of the stages, such as for a login or a push. It counts only for the faults.
func (p *Player) RecordWait(since time.Time) {
	if now := time.Now(); !now.Before(since) {
		p.recordFaultWait(since, now)
	}
}

// recordFaultWait records that the player waited. The wait counts for every fault that happened meanwhile, for the last one before, and for
// those that were simultaneous with that one. The generator's own pauses do not count.
func (p *Player) recordFaultWait(due, now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()

	faults := p.meter.faultTimes()
	p.faultWaits = append(p.faultWaits, make([]time.Duration, len(faults)-len(p.faultWaits))...)
	var lastBefore time.Time
	for i, at := range slices.Backward(faults) {
		since := at
		if at.Before(due) {
			since = due
			lastBefore = cmp.Or(lastBefore, at)
		}
		if lastBefore.Sub(at) > simultaneous {
			return
		}
		p.faultWaits[i] = max(p.faultWaits[i], p.meter.pauses.runningTime(since, now), 1) // 0 would mean that it was not measured
	}
}
