package mesh

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"gamed/internal/base/wait"
)

const (
	maxMissedHeartbeats = 3 // in a row, while nothing else arrives either
	// maxRoundTrip is how many heartbeat intervals a peer that keeps sending may take for a pong. A round trip adds up the delays of two busy
	// nodes, and a shorter one can still renew the lease before it expires.
	maxRoundTrip = 5

	checksPerHeartbeat = 5 // with the default heartbeat, one on each wait.Tick
)

// liveness contains what one lane knows about whether its peer is alive.
type liveness struct {
	lastReadAt   atomic.Int64 // when the last bytes were read, on the clock of Mesh.sinceStart
	isInCallback atomic.Bool  // the reader is inside a callback, so silence means nothing
	rtt          atomic.Int64 // round trip of the last acknowledged ping, in nanoseconds

	// Only the goroutine of heartbeatLoop uses these.
	silence, pongDelay waitTimer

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

// oldestPingAt returns when the oldest ping without a pong was sent, or now if there is none.
func (l *liveness) oldestPingAt(now time.Duration) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch outstanding := l.lastPingSeq - l.lastPongSeq; {
	case outstanding == 0:
		return now
	case outstanding > uint64(len(l.pingTimes)):
		return 0 // its time was overwritten
	}
	return l.pingTimes[(l.lastPongSeq+1)%uint64(len(l.pingTimes))]
}

// waitTimer measures a wait for the peer, without this node's stalls, in which it has not read its sockets either.
type waitTimer struct{ waited time.Duration }

// advance adds the time that the node has run since the last check. actual is the wait by the real clock, which drops when the peer
// responds.
func (t *waitTimer) advance(ran, actual time.Duration) time.Duration {
	t.waited = min(t.waited+ran, max(actual, 0))
	return t.waited
}

// checkTimeout reports whether a lane must be considered dead. Call it checksPerHeartbeat times in a period. On the data lane a pong may
// wait behind megabytes of data, so only complete silence counts there. That is enough: in whatever direction a connection is cut, one side
// reads nothing and closes it.
func (l *lane) checkTimeout(now, ran, period time.Duration) (hasTimedOut bool) {
	if l.isInCallback.Load() {
		l.silence = waitTimer{}
		ran = 0 // the pong may be unread, so the wait for it pauses; it must not begin again with each message of a deaf peer
	}

	silence := l.silence.advance(ran, now-time.Duration(l.lastReadAt.Load()))
	pongDelay := l.pongDelay.advance(ran, now-l.oldestPingAt(now))
	return silence >= maxMissedHeartbeats*period+period/2 || l.kind == Control && pongDelay >= maxRoundTrip*period
}

// heartbeatLoop sends the heartbeats of a link and watches those of the peer, until the link closes.
func (l *link) heartbeatLoop() {
	period := l.mesh.opt.Heartbeat
	checkInterval := max(period/checksPerHeartbeat, time.Millisecond)
	tick := time.NewTimer(wait.AlignToTick(checkInterval))
	defer tick.Stop()

	checkedAt := l.mesh.opt.LocalHealth.Now()
	for pingAt := time.Duration(0); ; {
		ran := l.mesh.opt.LocalHealth.Now().Sub(checkedAt)
		checkedAt = checkedAt.Add(ran)
		now := l.mesh.sinceStart()
		if l.lanes[Control].checkTimeout(now, ran, period) {
			l.close(ClosedSilent, nil)
			return
		}
		if l.lanes[Data].checkTimeout(now, ran, period) {
			l.close(ClosedStalled, nil)
			return
		}

		if now >= pingAt {
			pingAt = now + wait.AlignToTick(period) - checkInterval/2 // between two checks, so that jitter cannot postpone the ping
			for _, a := range l.lanes {
				a.sendPing(now)
				a.updateGauges()
			}
		}

		select {
		case <-l.closing:
			return
		case <-tick.C:
			tick.Reset(wait.AlignToTick(checkInterval))
		}
	}
}

// SendHeartbeats sends a heartbeat to all peers now, to tell them a new state or to get theirs.
func (m *Mesh) SendHeartbeats() {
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
