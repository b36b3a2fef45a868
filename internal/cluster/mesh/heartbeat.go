package mesh

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"gamed/internal/wait"
)

// maxMissedHeartbeats is the number of heartbeats that may go unacknowledged.
const maxMissedHeartbeats = 3

// liveness contains what one lane knows about whether its peer is alive.
type liveness struct {
	lastReadAt   atomic.Int64 // when the last bytes were read, on the clock of Mesh.sinceStart
	isInCallback atomic.Bool  // the reader is inside a callback, so silence means nothing
	rtt          atomic.Int64 // round trip of the last acknowledged ping, in nanoseconds

	resumedAt time.Duration // when the reader was last known not to read; only the goroutine of heartbeatLoop uses it

	mu          sync.Mutex // guards what follows
	lastPingSeq uint64     // seq of the last ping
	lastPongSeq uint64     // seq of the last pong
	pingTimes   [64]time.Duration
}

// recordPing records that a ping is sent now, and returns its number.
func (l *liveness) recordPing(now time.Duration) (seq uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lastPingSeq++
	l.pingTimes[l.lastPingSeq%uint64(len(l.pingTimes))] = now
	return l.lastPingSeq
}

// recordPong records a pong and returns when its ping was sent. It returns false when the pong matches no outstanding ping, or is too old.
func (l *liveness) recordPong(seq uint64, now time.Duration) (pingSentAt time.Duration, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if seq <= l.lastPongSeq || seq > l.lastPingSeq {
		return 0, false
	}

	l.lastPongSeq = seq
	if l.lastPingSeq-seq >= uint64(len(l.pingTimes)) {
		return 0, false
	}

	pingSentAt = l.pingTimes[seq%uint64(len(l.pingTimes))]
	l.rtt.Store(int64(now - pingSentAt))
	return pingSentAt, true
}

// isSilentFor reports whether nothing was read for at least limit.
func (l *liveness) isSilentFor(now, limit time.Duration) bool {
	if l.isInCallback.Load() {
		l.resumedAt = now
		return false
	}
	return now-max(time.Duration(l.lastReadAt.Load()), l.resumedAt) >= limit
}

// hasOverduePing reports whether a ping has had no pong for at least timeout.
func (l *liveness) hasOverduePing(now, timeout time.Duration) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.lastPongSeq == l.lastPingSeq {
		return false
	}
	oldest := l.lastPongSeq + 1
	if l.lastPingSeq-oldest >= uint64(len(l.pingTimes)) {
		return true
	}
	return now-max(l.pingTimes[oldest%uint64(len(l.pingTimes))], l.resumedAt) >= timeout
}

// hasTimedOut reports whether a lane must be considered dead. On the data lane a pong may have to wait behind megabytes of data, so only
// complete silence counts there. That is enough: in whatever direction a connection is cut, one side reads nothing and closes it.
func (l *lane) hasTimedOut(now, timeout time.Duration) bool {
	return l.isSilentFor(now, timeout) || l.kind == Control && l.hasOverduePing(now, timeout)
}

// heartbeatLoop sends the heartbeats of a link and watches those of the peer, until the link closes.
func (l *link) heartbeatLoop() {
	period := l.mesh.opt.Heartbeat
	limit := maxMissedHeartbeats*period + period/2
	tick := time.NewTimer(period / 2)
	defer tick.Stop()

	last := l.mesh.sinceStart()
	for n := 0; ; n++ {
		now := l.mesh.sinceStart()
		if now-last > 2*period { // this process was paused, so it heard nothing; that says nothing about the peer
			for _, a := range l.lanes {
				a.liveness.resumedAt = now
			}
		}

		last = now
		for _, a := range l.lanes {
			if a.hasTimedOut(now, limit) {
				why := ClosedSilent
				if !l.lanes[Control].hasTimedOut(now, limit) {
					why = ClosedStalled
				}
				l.close(why, nil)
				return
			}
			if n%2 == 0 {
				a.sendPing(now)
			}
			a.updateGauges()
		}

		select {
		case <-l.closing:
			return
		case <-tick.C:
			tick.Reset(wait.AlignToGrid(period / 2))
		}
	}
}

// Probe sends a heartbeat to all peers now, to tell them a new state or to get theirs.
func (m *Mesh) Probe() {
	now := m.sinceStart()
	for _, l := range *m.links.Load() {
		l.lanes[Control].sendPing(now)
	}
}

// wasHeardWithin reports whether the peer was heard on either lane within d.
func (l *link) wasHeardWithin(d time.Duration) bool {
	if !l.isEstablished() {
		return false
	}
	now := l.mesh.sinceStart()
	return slices.ContainsFunc(l.lanes[:], func(a *lane) bool { return now-time.Duration(a.lastReadAt.Load()) <= d })
}
