package mesh

import (
	"net"
	"sync"
	"time"

	"gamed/internal/base/wait"
)

// link is the pair of connections to a peer. A reconnect makes a new link.
type link struct {
	mesh        *Mesh
	peer        *peer
	id          NodeID
	via         string // name of the third node, if the link takes a detour
	isOutbound  bool   // this node dialed it
	seq         uint64 // number of the dial, as its dialer counts
	number      uint64 // number of the link, as this node counts all its links
	isWelcomed  bool   // if isOutbound: the peer has accepted the control lane; Mesh.mu guards it
	wireVersion uint16
	prevEnded   <-chan struct{}  // closed when the previous link to the peer has ended; nil: there was none
	ended       chan struct{}    // closed when the link has ended completely, callbacks included
	closing     chan struct{}    // closed by close
	paired      chan struct{}    // closed when both lanes are connected
	lanes       [laneCount]*lane // both are set once paired is closed
	upSince     time.Time        // valid once the link is established
	helloState  []byte           // the peer's state, from its hello or welcome
	playersAddr string           // from the peer's hello or welcome

	mu          sync.Mutex // guards what follows
	latestState []byte     // the peer's state, from its last heartbeat
	conns       []net.Conn
	isClosed    bool
	closeReason CloseReason
	cause       error
}

// newLink creates a link and makes it the peer's current one. Mesh.mu must be held.
func (m *Mesh) newLink(p *peer, id NodeID, isOutbound bool, dialSeq uint64, via string) *link {
	l := &link{mesh: m, peer: p, id: id, isOutbound: isOutbound, seq: dialSeq, via: via, number: m.linkCount.Add(1),
		prevEnded: p.lastLinkEnded, ended: make(chan struct{}), closing: make(chan struct{}), paired: make(chan struct{})}
	p.current = l
	p.lastLinkEnded = l.ended
	m.tasks.Go(l.run)
	return l
}

// attachLane makes a connection that has completed its handshake the link's data or control connection (lane), as kind says. It returns
// false when the link has ended or already has that lane.
func (l *link) attachLane(kind Lane, c net.Conn) (isAttached bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.isClosed || l.lanes[kind] != nil {
		return false
	}
	l.lanes[kind] = newLane(l, kind, c)
	if l.lanes[Data] != nil && l.lanes[Control] != nil {
		close(l.paired)
	}
	return true
}

// trackConnForClose hands a connection to the link, which closes it when the link ends. If the link has already ended, trackConnForClose
// closes the connection and returns false.
func (l *link) trackConnForClose(c net.Conn) (isTracked bool) {
	l.mu.Lock()
	if !l.isClosed {
		l.conns = append(l.conns, c)
		l.mu.Unlock()
		return true
	}
	l.mu.Unlock()
	_ = c.Close()
	return false
}

// close closes the link. It is idempotent: only the reason of the first call counts.
func (l *link) close(why CloseReason, cause error) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if l.isClosed {
		return
	}
	if isBroken := why == ClosedByPeer || why == ClosedReset || why == ClosedError; isBroken && l.via != "" {
		why = ClosedDetour
	}

	l.isClosed = true
	l.closeReason = why
	l.cause = cause
	close(l.closing)
}

// closeConns closes the connections of a link that has ended. Only the link's goroutine may call it: Close waits for the connection's
// reader, so a reader would wait for itself.
func (l *link) closeConns() {
	for _, c := range l.conns {
		_ = c.Close()
	}
}

func (l *link) isClosing() bool { return wait.IsClosed(l.closing) }

// isEstablished reports whether the link carries envelopes: Send finds it, and it is not closing.
func (l *link) isEstablished() bool {
	return (*l.mesh.links.Load())[l.id] == l && !l.isClosing()
}

// localAddr returns this node's address on the link's first connection.
func (l *link) localAddr() net.Addr {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.conns) == 0 {
		return nil
	}
	return l.conns[0].LocalAddr()
}

// waitForPreviousLink waits until the previous link to the peer has ended. It returns false when this link ends first, or after timeout.
func (l *link) waitForPreviousLink(timeout time.Duration) (mayProceed bool) {
	if l.prevEnded == nil {
		return !l.isClosing()
	}
	select {
	case <-l.prevEnded:
		return !l.isClosing()
	case <-l.closing:
	case <-time.After(timeout):
	}
	return false
}

// run runs the link from its creation until nothing of it is left.
func (l *link) run() {
	defer l.cleanUp()

	select {
	case <-l.paired:
	case <-l.closing:
		return
	case <-time.After(2 * l.mesh.opt.Handshake): // enough for connecting and for the handshakes
		l.close(ClosedHello, nil)
		return
	}

	now := l.mesh.sinceStart()
	for _, a := range l.lanes {
		a.lastReadAt.Store(int64(now))
	}

	l.mu.Lock()
	l.upSince = time.Now()
	l.mu.Unlock()

	if !l.mesh.setLinkAvailableForSend(l, true) {
		l.close(ClosedReplaced, nil)
		return
	}

	l.closeIfCertUntrusted()
	l.mesh.reportLinkUp(l)

	var tasks sync.WaitGroup
	for _, a := range l.lanes {
		tasks.Go(a.readLoop)
		tasks.Go(a.writeLoop)
	}

	release := closeFirst(l.lanes[Control].conn, linkRank)
	l.heartbeatLoop()
	release()
	l.mesh.setLinkAvailableForSend(l, false)
	l.closeConns()

	for _, a := range l.lanes {
		a.closeSendQueue()
	}

	tasks.Wait()
	l.mesh.reportLinkDown(l)
}

// cleanUp closes the link. It then waits until the previous link to the same peer has ended, so that the ends of links are reported in
// order. After that the peer may dial again.
func (l *link) cleanUp() {
	l.close(ClosedHello, nil)
	l.closeConns()
	if l.prevEnded != nil {
		<-l.prevEnded
	}
	l.mesh.markLinkEnded(l)
}

// reportLinkUp reports that the link is up.
func (m *Mesh) reportLinkUp(l *link) {
	m.logOnce.resetPeer(l.id.Name)
	m.metrics.opened.Inc()
	l.peer.metrics.up.Set(1)
	if l.via != "" {
		l.peer.metrics.detour.Set(1)
	}
	m.log.Info("mesh link up", "peer", l.id.String(), "dialed", l.isOutbound, "via", l.via, "wire", l.wireVersion, "certificate",
		peerCertSerial(l.lanes[Control].conn))
	m.opt.OnLink(l.id, true, l.via)
	m.opt.OnPeerState(l.id, l.helloState)
}

// reportLinkDown reports that the link is down.
func (m *Mesh) reportLinkDown(l *link) {
	l.mu.Lock()
	why := l.closeReason
	cause := l.cause
	l.mu.Unlock()
	m.metrics.closed[why].Inc()
	l.peer.metrics.resetGauges()
	m.log.Info("mesh link down", "peer", l.id.String(), "reason", why.String(), "cause", cause, "lived",
		time.Since(l.upSince).Round(time.Millisecond))
	m.opt.OnLink(l.id, false, why.String())
}
