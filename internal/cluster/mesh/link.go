package mesh

import (
	"net"
	"sync"
	"time"

	"gamed/internal/wait"
)

// link is one life of the pair of connections to a peer.
type link struct {
	mesh     *Mesh
	peer     *peer
	id       NodeID
	via      string // name of the third node, if the link takes a detour
	dialed   bool   // this node dialed it
	seq      uint64 // number of the dial, as its dialer counts
	number   uint64 // number of the link, as this node counts all its links
	welcomed bool   // if dialed: the peer has accepted the control lane; Mesh.mu guards it
	wire     uint16
	prev     <-chan struct{} // closed when the previous link to the peer has ended; nil: there was none
	ended    chan struct{}   // closed when the link has ended completely, callbacks included
	gone     chan struct{}   // closed by close
	paired   chan struct{}   // closed when both lanes are connected
	lanes    [lanes]*lane    // both are set once paired is closed
	since    time.Time       // valid once isUp is true
	state    []byte          // the peer's state, from its hello or welcome

	mu     sync.Mutex // guards what follows
	latest []byte     // the peer's state, from its last heartbeat
	conns  []net.Conn
	closed bool
	isUp   bool
	why    Close
	cause  error
}

// newLink creates a link and makes it the peer's current one. Mesh.mu must be held.
func (m *Mesh) newLink(p *peer, id NodeID, dialed bool, seq uint64, via string) *link {
	l := &link{mesh: m, peer: p, id: id, dialed: dialed, seq: seq, via: via, number: m.lives.Add(1), prev: p.tail,
		ended: make(chan struct{}), gone: make(chan struct{}), paired: make(chan struct{})}
	p.current = l
	p.tail = l.ended
	m.tasks.Go(l.live)
	return l
}

// attach makes a welcomed connection a lane of the link. It returns false when the link has ended or already has that lane.
func (l *link) attach(which Lane, c net.Conn) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed || l.lanes[which] != nil {
		return false
	}
	l.lanes[which] = newLane(l, which, c)
	if l.lanes[Data] != nil && l.lanes[Control] != nil {
		close(l.paired)
	}
	return true
}

// own hands a connection to the link, which closes it when the link ends. If the link has already ended, own closes the connection and
// returns false.
func (l *link) own(c net.Conn) bool {
	l.mu.Lock()
	if !l.closed {
		l.conns = append(l.conns, c)
		l.mu.Unlock()
		return true
	}
	l.mu.Unlock()
	_ = c.Close()
	return false
}

// close ends the link. Only the reason of the first call counts.
func (l *link) close(why Close, cause error) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if l.closed {
		return
	}
	if isBroken := why == ClosedByPeer || why == ClosedReset || why == ClosedError; isBroken && l.via != "" {
		why = ClosedDetour
	}

	l.closed = true
	l.why = why
	l.cause = cause
	close(l.gone)
}

// hangUp closes the connections of a link that has ended. Only the link's goroutine may wait for that: a reader would wait for itself.
func (l *link) hangUp() {
	for _, c := range l.conns {
		_ = c.Close()
	}
}

func (l *link) dead() bool { return wait.IsClosed(l.gone) }

// up reports whether the link carries envelopes.
func (l *link) up() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.isUp && !l.closed
}

// here returns this node's address on the link's first connection.
func (l *link) here() net.Addr {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.conns) == 0 {
		return nil
	}
	return l.conns[0].LocalAddr()
}

// await waits until the previous link to the peer has ended. It returns false when this link ends first, or after timeout.
func (l *link) await(timeout time.Duration) bool {
	if l.prev == nil {
		return !l.dead()
	}
	select {
	case <-l.prev:
		return !l.dead()
	case <-l.gone:
	case <-time.After(timeout):
	}
	return false
}

// live runs the link from its creation until nothing of it is left.
func (l *link) live() {
	defer l.finish()

	select {
	case <-l.paired:
	case <-l.gone:
		return
	case <-time.After(2 * l.mesh.opt.Handshake): // enough for connecting and for the hellos
		l.close(ClosedHello, nil)
		return
	}

	now := l.mesh.now()
	for _, a := range l.lanes {
		a.heard.Store(int64(now))
	}

	l.mu.Lock()
	l.isUp = !l.closed
	l.since = time.Now()
	l.mu.Unlock()

	if !l.mesh.publish(l, true) {
		l.close(ClosedReplaced, nil)
		return
	}

	l.recheck()
	l.mesh.linkUp(l)

	var tasks sync.WaitGroup
	for _, a := range l.lanes {
		tasks.Go(a.read)
		tasks.Go(a.write)
	}

	release := closeFirst(l.lanes[Control].conn, linkRank)
	l.beat()
	release()
	l.mesh.publish(l, false)
	l.hangUp()

	for _, a := range l.lanes {
		a.shut()
	}

	tasks.Wait()
	l.mesh.linkDown(l)
}

// finish waits for the previous link, so that the ends of links are reported in order. Then the peer may dial again.
func (l *link) finish() {
	l.close(ClosedHello, nil)
	l.hangUp()
	if l.prev != nil {
		<-l.prev
	}
	l.mesh.release(l)
}

// linkUp reports that the link is up.
func (m *Mesh) linkUp(l *link) {
	m.told.forget(l.id.Name)
	m.metrics.opened.Inc()
	l.peer.metrics.up.Set(1)
	if l.via != "" {
		l.peer.metrics.detour.Set(1)
	}
	m.log.Info("mesh link up", "peer", l.id.String(), "dialed", l.dialed, "via", l.via, "wire", l.wire, "certificate",
		serialOf(l.lanes[Control].conn))
	m.opt.OnLink(l.id, true, l.via)
	m.opt.OnHello(l.id, l.state)
}

// linkDown reports that the link has ended.
func (m *Mesh) linkDown(l *link) {
	l.mu.Lock()
	why := l.why
	cause := l.cause
	l.mu.Unlock()
	m.metrics.closed[why].Inc()
	l.peer.metrics.down()
	m.log.Info("mesh link down", "peer", l.id.String(), "reason", why.String(), "cause", cause, "lived",
		time.Since(l.since).Round(time.Millisecond))
	m.opt.OnLink(l.id, false, why.String())
}
