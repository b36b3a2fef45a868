package mesh

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"syscall"
	"time"
)

// redialAtOnceAge decides how fast this node dials after a link is lost: immediately if the link lived longer than this, otherwise after a
// pause.
const redialAtOnceAge = 2 * time.Second

// If a third node can relay the link, the direct route gets only half a heartbeat interval to connect, because players wait. One attempt in
// fullTimeoutEvery gets the full time: the network may just be slow.
const fullTimeoutEvery = 4

// startDialLoop starts the dial loop of a wanted peer, if the mesh runs and there is none yet. Mesh.mu must be held.
func (m *Mesh) startDialLoop(p *peer) {
	if !m.isRunning || p.stopDial != nil {
		return
	}
	ctx, cancel := context.WithCancel(m.ctx)
	if !m.spawnUnlessStopped(func() { m.dialLoop(ctx, p) }) {
		cancel()
		return
	}
	p.stopDial = cancel
}

// dialLoop keeps a wanted peer linked until ctx is done.
func (m *Mesh) dialLoop(ctx context.Context, p *peer) {
	backoff := backoffMin
	checks := minDirectChecks
	attempt := 0
	for ctx.Err() == nil {
		m.mu.Lock()
		cur := p.current
		id := p.id
		addr := p.addr
		cut := m.cuts[p.name]
		m.mu.Unlock()

		switch {
		case cur != nil:
			attempt = 0
			if cur.via != "" && m.closeDetourWhenDirectWorks(ctx, cur, checks) {
				attempt = fullTimeoutEvery - 1 // the direct route works, but it may be slow
			}

			select {
			case <-cur.ended:
			case <-ctx.Done():
				return
			}

			if !cur.upSince.IsZero() && time.Since(cur.upSince) > redialAtOnceAge {
				if cur.via != "" {
					checks = min(2*checks, maxDirectChecks)
				} else if time.Since(cur.upSince) > stableLinkAge {
					checks = minDirectChecks
				}
				backoff = backoffMin
				continue
			}
		case cut:
			select {
			case <-p.wakeDial:
			case <-ctx.Done():
			}
			continue
		default:
			attempt++
			if m.dialDirectOrDetour(ctx, p, id, addr, attempt%fullTimeoutEvery == 0) {
				continue
			}
		}

		pause := time.After(backoff/2 + rand.N(backoff/2))
		backoff = min(2*backoff, backoffMax)
		select {
		case <-pause:
		case <-p.wakeDial:
			backoff = backoffMin
		case <-ctx.Done():
		}
	}
}

// dialDirectOrDetour tries the direct route, and then a detour through a third node. It returns true when there is a link, made by this
// attempt or by the peer's.
func (m *Mesh) dialDirectOrDetour(ctx context.Context, p *peer, id NodeID, addr string, useFullTimeout bool) (isLinked bool) {
	direct := route{addr: addr, timeout: m.opt.Handshake}
	detour, hasDetour := m.findDetour(id)
	if hasDetour && !useFullTimeout {
		direct.timeout = m.opt.Heartbeat / 2
	}

	err := m.dialLink(ctx, p, id, direct)
	if err == nil {
		return true
	}

	// A firewall can reset a link and refuse connections, just as the host of a killed peer does. So a refused connection counts only if the
	// relaying node does not reach the peer either.
	if !hasDetour || !errors.Is(err, syscall.ECONNREFUSED) || !m.canConnect(ctx, id, detour, detourCheckTimeout) {
		m.recordDialFailure(ctx, p, id, err)
	}
	if !hasDetour || errors.As(err, new(*RefusedError)) || errors.Is(err, errSuperseded) {
		return false
	}
	if err = m.dialLink(ctx, p, id, detour); err != nil { // not recordDialFailure: a closed port of the third node says nothing about the peer
		m.log.Debug("mesh detour failed", "peer", id.String(), "via", detour.via.Name, "err", err)
	}
	return err == nil
}

// dialLink makes one attempt on one route.
func (m *Mesh) dialLink(ctx context.Context, p *peer, id NodeID, r route) error {
	control, err := m.openConn(ctx, id, r)
	if err != nil {
		return fmt.Errorf("dial %s: %w", r.addr, err)
	}

	l, seen, ok := m.registerOutboundLink(p, id, r.via.Name)
	if !ok {
		_ = control.Close()
		return nil
	}

	r.timeout = m.opt.Handshake
	if err := m.handshakeBothLanes(ctx, l, control, seen, r); err != nil {
		if l.isClosing() { // this node closed it, usually because the peer's own dial is kept
			err = errSuperseded
		}
		l.close(ClosedHello, err)
		<-l.ended
		return err
	}

	m.metrics.dials[dialLinked].Inc()
	m.mu.Lock()
	p.dialErr = ""
	m.mu.Unlock()
	return nil
}

// handshakeBothLanes sends the hellos on both lanes of a link that this node dialed.
func (m *Mesh) handshakeBothLanes(ctx context.Context, l *link, control net.Conn, seenSeq uint64, r route) error {
	release := context.AfterFunc(ctx, func() { l.close(ClosedStopped, nil) })
	defer release()

	if !l.trackConnForClose(control) || !l.waitForPreviousLink(m.opt.Handshake) {
		return errSuperseded
	}

	conn, w, err := m.clientHandshake(control, hello{To: l.id, Lane: Control, Seq: l.seq, Seen: seenSeq, Via: l.via})
	if err != nil {
		return fmt.Errorf("control lane of %s: %w", r.addr, err)
	}

	m.mu.Lock()
	l.isWelcomed = true
	l.wireVersion = w.Wire
	l.helloState = w.State
	l.playersAddr = w.PlayersAddr
	m.mu.Unlock()

	if !l.attachLane(Control, conn) {
		return errSuperseded
	}

	data, err := m.openConn(ctx, l.id, r)
	if err != nil {
		return fmt.Errorf("data lane of %s: %w", r.addr, err)
	}
	if !l.trackConnForClose(data) {
		return errSuperseded
	}
	if conn, _, err = m.clientHandshake(data, hello{To: l.id, Lane: Data, Seq: l.seq, Seen: seenSeq}); err != nil {
		return fmt.Errorf("data lane of %s: %w", r.addr, err)
	}
	if !l.attachLane(Data, conn) {
		return errSuperseded
	}
	return nil
}

// DialDuplicate reports whether another live node with this node's name responds at addr. With TLS that node must present a certificate
// for the name. So a process that has only the gossip key cannot impersonate one.
//
// A node that has stopped does not count. Neither does this node itself, which may respond at the address of an earlier process that was
// killed.
func (m *Mesh) DialDuplicate(ctx context.Context, id NodeID, addr string) bool {
	c, err := m.openConn(ctx, id, route{addr: addr, timeout: m.opt.Handshake})
	if err != nil {
		return false
	}
	defer func() { _ = c.Close() }()
	release := context.AfterFunc(ctx, func() { _ = c.Close() })
	defer release()
	_, _, err = m.clientHandshake(c, hello{To: id, Lane: Control, Seq: m.dialSeq.Add(1)})
	var refusal *RefusedError
	return errors.As(err, &refusal) && refusal.Reason == RefusedNameTaken
}

// clientHandshake sends a hello on a new connection and waits for the welcome. It adds this node to h. The caller must use the returned
// connection from now on, because it may be wrapped in TLS.
func (m *Mesh) clientHandshake(c net.Conn, h hello) (net.Conn, *welcome, error) {
	if err := c.SetDeadline(time.Now().Add(m.opt.Handshake)); err != nil {
		return nil, nil, err
	}

	c = WithRawCalls(c)
	if m.opt.TLS != nil {
		t := tls.Client(c, clientTLS(m.opt.TLS(), h.To.Name))
		if err := t.Handshake(); err != nil {
			return nil, nil, fmt.Errorf("TLS: %w", err)
		}
		c = t
	}

	h.WireMin = m.opt.WireMin
	h.WireMax = m.opt.WireMax
	h.Cluster = m.opt.Cluster
	h.Config = m.opt.ConfigHash
	h.Node = m.opt.Self
	h.State = m.localStatePayload()
	h.PlayersAddr = m.opt.PlayersAddr()
	h.Padding = paddingSize

	if _, err := c.Write(h.appendTo(nil)); err != nil {
		return nil, nil, fmt.Errorf("write hello: %w", err)
	}

	body, err := readFrame(c)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return nil, nil, fmt.Errorf("read the reply to hello (if the peer is running, check the MTU): %w", err)
	}
	if err != nil {
		return nil, nil, fmt.Errorf("read the reply to hello: %w", err)
	}

	w, err := parseHelloReply(body)
	if err != nil {
		return nil, nil, err
	}
	if w.Node != h.To || w.Wire < m.opt.WireMin || w.Wire > m.opt.WireMax {
		return nil, nil, fmt.Errorf("%w: the handshake reply has the wrong node name or an unsupported version: node %s, wire version %d",
			errFrame, w.Node, w.Wire)
	}

	_ = c.SetDeadline(time.Time{}) // fails only on a closed connection, and then the next read fails too
	return c, w, nil
}

// recordDialFailure logs, counts and reports an attempt that failed.
func (m *Mesh) recordDialFailure(ctx context.Context, p *peer, id NodeID, err error) {
	if ctx.Err() != nil || errors.Is(err, errSuperseded) {
		return
	}

	refused := errors.Is(err, syscall.ECONNREFUSED)
	m.mu.Lock()
	p.dialErr = err.Error()
	m.mu.Unlock()

	if refusal, ok := errors.AsType[*RefusedError](err); ok {
		m.metrics.dials[dialRefused].Inc()
		m.metrics.refused[refusedByPeer][refusal.Reason].Inc()
		if m.logOnce.markLogged(id.Name, "refused us: "+refusal.Reason.String()) {
			m.log.Log(ctx, refusal.Reason.logLevel(), "mesh hello refused by the peer", "peer", id.String(),
				"reason", refusal.Reason.String(), "text", refusal.Text)
		}
		m.opt.OnRefused(id, true, refusal.Reason)
		return
	}

	m.metrics.dials[dialFailed].Inc()
	if m.logOnce.markLogged(id.Name, "dial") {
		m.log.Warn("mesh dial failed, retrying", "peer", id.String(), "err", err)
	}
	m.opt.OnDialError(id, refused, err)
}
