package measure

import (
	"context"
	"sync"
	"time"

	"gamed/internal/wait"
)

// Unsent is the code of a call that was due but never sent, because the player was still waiting for earlier answers at the end.
const Unsent = "unsent"

// unsentAfter is how late a call must be to count as unsent. The last calls of a test are often a little late.
const unsentAfter = time.Second

// Meter collects the calls of one process. Its methods may be called from any goroutine.
type Meter struct {
	watch func(Second) // gets each second when it is over
	// Histograms of the present second.
	took, late, logins, resumes *Histogram

	mu       sync.Mutex // guards the fields below
	now      Second     // the present second, without its histograms
	timeline Timeline
	players  []*Player
	faults   []time.Time
}

// NewMeter returns a meter. watch gets every second as soon as it is over; nil: nobody watches.
func NewMeter(watch func(Second)) *Meter {
	if watch == nil {
		watch = func(Second) {}
	}
	return &Meter{watch: watch, took: NewHistogram(), late: NewHistogram(), logins: NewHistogram(), resumes: NewHistogram()}
}

// Start begins the first second. The returned function ends the last one.
func (m *Meter) Start() (stop func()) {
	began := time.Now()
	tick := time.NewTicker(time.Second)
	quit := make(chan struct{})
	done := make(chan struct{})
	go func() {
		defer close(done)
		for over := time.Second; ; {
			select {
			case <-tick.C:
				// a busy process misses ticks, and its seconds must stay those of the others
				for ; over <= time.Since(began); over += time.Second {
					m.turn()
				}
			case <-quit:
				m.turn()
				return
			}
		}
	}()
	return sync.OnceFunc(func() { tick.Stop(); close(quit); <-done })
}

// turn ends the present second.
func (m *Meter) turn() {
	m.mu.Lock()
	s := m.now
	s.Took = m.took.Take()
	s.Late = m.late.Take()
	s.Logins = m.logins.Take()
	s.Resumes = m.resumes.Take()
	m.now = Second{At: s.At + 1, Players: s.Players}
	m.timeline.Add(s)
	m.mu.Unlock()
	m.watch(s)
}

// Timeline returns all seconds that are over.
func (m *Meter) Timeline() *Timeline {
	m.mu.Lock()
	defer m.mu.Unlock()
	return &Timeline{Seconds: append([]Second(nil), m.timeline.Seconds...)}
}

// Connected adds a connection. The returned function removes it.
func (m *Meter) Connected() (gone func()) {
	add := func(n int) {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.now.Players += n
	}
	add(1)
	return func() { add(-1) }
}

// Welcomed notes how long it took to log in, or to resume a session on a new connection.
func (m *Meter) Welcomed(took time.Duration, resumed bool) {
	if resumed {
		m.resumes.Add(took)
	} else {
		m.logins.Add(took)
	}
}

// Fault notes that something is done to the cluster now. From then on the meter measures how long each player is not served.
func (m *Meter) Fault(text string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.now.Faults = append(m.now.Faults, text)
	m.faults = append(m.faults, time.Now())
}

// Waits returns for each fault how long players waited for an answer after it: for each player the longest time.
func (m *Meter) Waits() []Bins {
	m.mu.Lock()
	defer m.mu.Unlock()

	out := make([]Bins, len(m.faults))
	for i := range out {
		h := NewHistogram()
		for _, p := range m.players {
			if i < len(p.waits) && p.waits[i] > 0 {
				h.Add(p.waits[i])
			}
		}
		out[i] = h.Take()
	}
	return out
}

// Player returns the measurements of one player. turns may be nil for a player who does not call Next.
func (m *Meter) Player(turns *Turns) *Player {
	p := &Player{meter: m, turns: turns}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.players = append(m.players, p)
	return p
}

// Player tells one player when to call, and measures its calls. Only one goroutine may call Next. Done may be called from any goroutine.
type Player struct {
	meter *Meter
	turns *Turns
	waits []time.Duration // by fault; guarded by the meter's mutex
}

// Next waits until the player's next call is due. It returns false when the stages are over, ctx ends or stop is closed.
func (p *Player) Next(ctx context.Context, stop <-chan struct{}) (due time.Time, ok bool) {
	due, ok = p.turns.next()
	if !ok {
		return due, false
	}
	ok = p.Wait(ctx, stop, due)
	if !ok && ctx.Err() == nil {
		p.unsent(due)
	}
	return due, ok
}

// At calls f on a new goroutine when a call is due, and notes how late the generator woke up.
func (p *Player) At(due time.Time, f func()) *time.Timer {
	return time.AfterFunc(time.Until(due), func() {
		p.meter.late.Add(time.Since(due))
		f()
	})
}

// Wait waits until a call is due, and notes how late the generator woke up. It returns false when ctx ends or stop is closed. Any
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

// unsent counts the calls that were due long ago, but the player was still waiting for earlier answers.
func (p *Player) unsent(due time.Time) {
	p.meter.mu.Lock()
	defer p.meter.mu.Unlock()
	for ok := true; ok && time.Since(due) > unsentAfter; due, ok = p.turns.next() {
		p.meter.now.count(Unsent, "")
	}
}

// Done counts a call that was due at a time and is answered now, with its code and the node that the player is connected to. Only calls
// with the code "ok" have a latency: a refusal says nothing about how long players wait.
func (p *Player) Done(due time.Time, code, node string) {
	now := time.Now()
	m := p.meter
	if code == "ok" {
		m.took.Add(now.Sub(due))
	}

	m.mu.Lock()
	defer m.mu.Unlock()

	m.now.count(code, node)
	if code == "ok" {
		p.waited(due, now)
	}
}

// waited notes that the player waited for an answer. The wait counts for every fault that happened meanwhile, and if there was none, for
// the last one before. The caller holds the meter's mutex.
func (p *Player) waited(due, now time.Time) {
	faults := p.meter.faults
	p.waits = append(p.waits, make([]time.Duration, len(faults)-len(p.waits))...)
	for i := len(faults) - 1; i >= 0; i-- {
		if faults[i].Before(due) {
			p.waits[i] = max(p.waits[i], now.Sub(due))
			return
		}
		p.waits[i] = max(p.waits[i], now.Sub(faults[i]))
	}
}
