package mesh

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"gamed/internal/wait"
)

// missed is the number of heartbeats that may stay without an answer.
const missed = 3

// pulse contains what one lane knows about whether its peer is alive.
type pulse struct {
	heard atomic.Int64 // when the last bytes were read, on the clock of Mesh.now
	busy  atomic.Bool  // the reader is inside a callback, so silence means nothing
	rtt   atomic.Int64 // round trip of the last ping that was answered, in nanoseconds

	resumed time.Duration // when the reader was last known not to read; only the goroutine of beat uses it

	mu       sync.Mutex // guards what follows
	sent     uint64     // seq of the last ping
	answered uint64     // seq of the last pong
	at       [64]time.Duration
}

// ping records that a ping is sent now, and returns its number.
func (p *pulse) ping(now time.Duration) uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.sent++
	p.at[p.sent%uint64(len(p.at))] = now
	return p.sent
}

// pong records an answer and returns when its ping was sent. It returns false when the answer belongs to no open ping, or to one from long
// ago.
func (p *pulse) pong(seq uint64, now time.Duration) (sent time.Duration, ok bool) {
	p.mu.Lock()
	defer p.mu.Unlock()

	if seq <= p.answered || seq > p.sent {
		return 0, false
	}

	p.answered = seq
	if p.sent-seq >= uint64(len(p.at)) {
		return 0, false
	}

	sent = p.at[seq%uint64(len(p.at))]
	p.rtt.Store(int64(now - sent))
	return sent, true
}

// silent reports whether nothing was read for at least limit.
func (p *pulse) silent(now, limit time.Duration) bool {
	if p.busy.Load() {
		p.resumed = now
		return false
	}
	return now-max(time.Duration(p.heard.Load()), p.resumed) >= limit
}

// unanswered reports whether a ping has had no answer for at least limit.
func (p *pulse) unanswered(now, limit time.Duration) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.answered == p.sent {
		return false
	}
	oldest := p.answered + 1
	if p.sent-oldest >= uint64(len(p.at)) {
		return true
	}
	return now-max(p.at[oldest%uint64(len(p.at))], p.resumed) >= limit
}

// dying reports whether a lane must be considered dead. On the data lane an answer may have to wait behind megabytes of data, so only
// complete silence counts there. That is enough: in whatever direction a connection is cut, one side reads nothing and closes it.
func (a *lane) dying(now, limit time.Duration) bool {
	return a.silent(now, limit) || a.which == Control && a.unanswered(now, limit)
}

// beat sends the heartbeats of a link and watches those of the peer, until the link ends.
func (l *link) beat() {
	period := l.mesh.opt.Heartbeat
	limit := missed*period + period/2
	tick := time.NewTimer(period / 2)
	defer tick.Stop()

	last := l.mesh.now()
	for n := 0; ; n++ {
		now := l.mesh.now()
		if now-last > 2*period { // this process was paused, so it heard nothing; that says nothing about the peer
			for _, a := range l.lanes {
				a.pulse.resumed = now
			}
		}

		last = now
		for _, a := range l.lanes {
			if a.dying(now, limit) {
				why := ClosedSilent
				if !l.lanes[Control].dying(now, limit) {
					why = ClosedStalled
				}
				l.close(why, nil)
				return
			}
			if n%2 == 0 {
				a.ping(now)
			}
			a.gauge()
		}

		select {
		case <-l.gone:
			return
		case <-tick.C:
			tick.Reset(wait.OnBeat(period / 2))
		}
	}
}

// Probe sends a heartbeat to all peers now, to tell them a new state or to get theirs.
func (m *Mesh) Probe() {
	now := m.now()
	for _, l := range *m.links.Load() {
		l.lanes[Control].ping(now)
	}
}

// heardWithin reports whether the peer was heard on either lane within d.
func (l *link) heardWithin(d time.Duration) bool {
	if !l.up() {
		return false
	}
	now := l.mesh.now()
	return slices.ContainsFunc(l.lanes[:], func(a *lane) bool { return now-time.Duration(a.heard.Load()) <= d })
}
