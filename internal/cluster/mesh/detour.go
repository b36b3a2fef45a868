package mesh

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"time"

	"gamed/internal/base/wait"
)

const (
	maxTunnels = 512 // connections that this node relays for other nodes; a relayed link takes two

	detourCheckTimeout = 50 * time.Millisecond // the longest time by which a slow third node can delay the detection of a killed peer

	// A detour, a link that is relayed through a third node, ends after minDirectChecks successful checks of the direct route in a row. Each
	// further detour to the same peer doubles that number, up to maxDirectChecks, until a direct link has lived for stableLinkAge. So a link
	// that flaps stays on its detour.
	directCheckInterval = time.Second
	minDirectChecks     = 3
	maxDirectChecks     = 48
	stableLinkAge       = time.Minute
)

// route is a path to a peer's mesh port.
type route struct {
	addr    string        // the mesh port to connect to: the peer's, or that of via
	via     NodeID        // the third node of a detour; zero: the route is direct
	timeout time.Duration // for connecting
}

// liveDirectLink returns the link to a node and the route to it. The link is nil unless it is direct and the peer was heard on it a moment
// ago. Mesh.mu must be held.
func (m *Mesh) liveDirectLink(id NodeID) (*link, route) {
	l := (*m.links.Load())[id]
	if isDirect := l != nil && l.via == "" && l.peer.id == id; !isDirect || !l.wasHeardWithin(m.opt.Heartbeat*3/2) {
		return nil, route{}
	}
	return l, route{addr: l.peer.addr, timeout: m.opt.Handshake}
}

// findDetour picks one of the neighbours that report a direct link to a node. The choice is random, to spread the load.
func (m *Mesh) findDetour(to NodeID) (detour route, ok bool) {
	m.mu.Lock()
	defer m.mu.Unlock()

	found := 0
	for id := range *m.links.Load() {
		if l, r := m.liveDirectLink(id); l != nil && l.peerHasDirectLinkTo(to) {
			found++
			if rand.N(found) == 0 {
				detour, detour.via = r, id
			}
		}
	}
	return detour, found > 0
}

// peerHasDirectLinkTo reports whether the peer had a direct link to a node at its last heartbeat.
func (l *link) peerHasDirectLinkTo(to NodeID) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.mesh.opt.HasDirectLink(l.latestState, to)
}

// openConn opens a connection to a node's mesh port.
func (m *Mesh) openConn(ctx context.Context, to NodeID, r route) (net.Conn, error) {
	limited, cancel := context.WithTimeout(ctx, r.timeout)
	defer cancel()

	c, err := m.opt.Dial(limited, r.addr)
	if err != nil || r.via.Name == "" {
		return c, err
	}

	release := context.AfterFunc(ctx, func() { _ = c.Close() })
	defer release()

	// The TLS session with the third node only proves which node asks, and is dropped after the welcome. The two ends then start their own.
	if _, _, err := m.clientHandshake(c, hello{To: r.via, Seq: m.dialSeq.Add(1), Target: to}); err != nil {
		_ = c.Close()
		return nil, err
	}
	return c, nil
}

// canConnect reports whether openConn succeeds within timeout.
func (m *Mesh) canConnect(ctx context.Context, to NodeID, r route, timeout time.Duration) bool {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	c, err := m.openConn(ctx, to, r)
	if err == nil {
		_ = c.Close()
	}
	return err == nil
}

// serveTunnel connects the sender of a hello to the hello's target, and copies bytes in both directions. This node must have direct links
// to both. The tunnel ends with this node's link to either of them, so it needs no heartbeats of its own.
func (m *Mesh) serveTunnel(h *hello, c, raw net.Conn, wireVersion uint16) {
	defer func() { _ = raw.Close() }()

	if h.Target == m.opt.Self { // the peer only checks whether the direct route works again
		_ = m.sendWelcome(c, wireVersion)
		return
	}

	m.mu.Lock()
	from, _ := m.liveDirectLink(h.Node)
	to, r := m.liveDirectLink(h.Target)
	m.mu.Unlock()
	defer m.tunnels.Add(-1)

	var far net.Conn
	var err error
	switch {
	case m.tunnels.Add(1) > maxTunnels:
		err = fmt.Errorf("this node cannot relay the connection: it already forwards %d connections, which is the limit", maxTunnels)
	case from == nil || to == nil:
		err = errors.New("this node cannot relay the connection: it has no direct link to the source node or to the target node")
	default:
		far, err = m.openConn(m.ctx, h.Target, r)
	}

	if err != nil {
		m.refuseAndClose(h, c, raw, RefusedNoRoute, err.Error())
		return
	}
	defer func() { _ = far.Close() }()

	if m.sendWelcome(c, wireVersion) != nil {
		return
	}

	m.metrics.tunnels.Inc()
	defer m.metrics.tunnels.Dec()

	ended := make(chan struct{}, 2)
	m.tasks.Go(func() { _, _ = io.Copy(far, raw); ended <- struct{}{} })
	m.tasks.Go(func() { _, _ = io.Copy(raw, far); ended <- struct{}{} })

	select {
	case <-ended:
	case <-from.closing:
	case <-to.closing:
	}
}

// closeDetourWhenDirectWorks checks the direct route while a link takes a detour, until the link ends. After the given number of successes
// in a row it closes the link itself, and returns true.
func (m *Mesh) closeDetourWhenDirectWorks(ctx context.Context, l *link, requiredSuccesses int) (didClose bool) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	m.tasks.Go(func() { <-l.closing; cancel() }) // a check that hangs must not delay the next dial
	for successes := 0; successes < requiredSuccesses; {
		if !wait.Sleep(ctx, directCheckInterval) {
			return false
		}
		m.mu.Lock()
		addr := l.peer.addr
		m.mu.Unlock()
		// An open port is no proof: a proxy may accept connections and forward nothing. So the peer must reply to a hello, which asks for a
		// tunnel to the peer itself.
		if m.canConnect(ctx, l.id, route{addr: addr, via: l.id, timeout: m.opt.Handshake}, 2*m.opt.Handshake) {
			successes++
		} else {
			successes = 0
		}
	}

	l.close(ClosedReplaced, nil)
	return true
}
