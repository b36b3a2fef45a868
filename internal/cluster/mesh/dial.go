package mesh

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"syscall"
	"time"
)

// settledLife decides how fast this node dials after a link is lost: immediately if the link lived longer than this, otherwise after a
// pause.
const settledLife = 2 * time.Second

// If there is a detour, the direct route gets only half a heartbeat to connect, because players wait. One attempt in patientEvery gets the
// full time: the network may just be slow.
const patientEvery = 4

// startDial starts the dial loop of a wanted peer, if the mesh runs and there is none yet. Mesh.mu must be held.
func (m *Mesh) startDial(p *peer) {
	if !m.running || p.stopDial != nil {
		return
	}
	ctx, cancel := context.WithCancel(m.ctx)
	if !m.spawn(func() { m.dialLoop(ctx, p) }) {
		cancel()
		return
	}
	p.stopDial = cancel
}

// dialLoop keeps a wanted peer linked until ctx ends.
func (m *Mesh) dialLoop(ctx context.Context, p *peer) {
	backoff := backoffMin
	checks := minChecks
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
			if cur.via != "" && m.awaitDirect(ctx, cur, checks) {
				attempt = patientEvery - 1 // the direct route works, but it may be slow
			}

			select {
			case <-cur.ended:
			case <-ctx.Done():
				return
			}

			if !cur.since.IsZero() && time.Since(cur.since) > settledLife {
				if cur.via != "" {
					checks = min(2*checks, maxChecks)
				} else if time.Since(cur.since) > stableLife {
					checks = minChecks
				}
				backoff = backoffMin
				continue
			}

		case cut:
			select {
			case <-p.kick:
			case <-ctx.Done():
			}
			continue

		default:
			attempt++
			if m.reach(ctx, p, id, addr, attempt%patientEvery == 0) {
				continue
			}
		}

		pause := time.After(backoff/2 + rand.N(backoff/2))
		backoff = min(2*backoff, backoffMax)
		select {
		case <-pause:
		case <-p.kick:
			backoff = backoffMin
		case <-ctx.Done():
		}
	}
}

// reach tries the direct route, and then a detour. It returns true when there is a link, made by this attempt or by the peer's.
func (m *Mesh) reach(ctx context.Context, p *peer, id NodeID, addr string, patient bool) bool {
	direct := route{addr: addr, timeout: m.opt.Handshake}
	detour, hasDetour := m.findDetour(id)
	if hasDetour && !patient {
		direct.timeout = m.opt.Heartbeat / 2
	}

	err := m.dial(ctx, p, id, direct)
	if err == nil {
		return true
	}

	// A firewall can reset a link and refuse connections, just as the host of a killed peer does. So a refusal counts only if the third
	// node does not get through either.
	if !hasDetour || !errors.Is(err, syscall.ECONNREFUSED) || !m.isOpen(ctx, id, detour, secondOpinion) {
		m.dialFailed(ctx, p, id, err)
	}
	if !hasDetour || errors.As(err, new(*RefusedError)) || errors.Is(err, errNotTaken) {
		return false
	}
	if err = m.dial(ctx, p, id, detour); err != nil { // not dialFailed: a closed port of the third node says nothing about the peer
		m.log.Debug("mesh detour failed", "peer", id.String(), "via", detour.via.Name, "err", err)
	}
	return err == nil
}

// dial makes one attempt on one route.
func (m *Mesh) dial(ctx context.Context, p *peer, id NodeID, r route) error {
	control, err := m.connect(ctx, id, r)
	if err != nil {
		return fmt.Errorf("dial %s: %w", r.addr, err)
	}

	l, seen, ok := m.claimDial(p, id, r.via.Name)
	if !ok {
		_ = control.Close()
		return nil
	}

	r.timeout = m.opt.Handshake
	if err := m.pair(ctx, l, control, seen, r); err != nil {
		if l.dead() { // this node closed it, usually because the peer's own dial is kept
			err = errNotTaken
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

// pair sends the hellos on both lanes of a link that this node dialed.
func (m *Mesh) pair(ctx context.Context, l *link, control net.Conn, seen uint64, r route) error {
	release := context.AfterFunc(ctx, func() { l.close(ClosedStopped, nil) })
	defer release()

	if !l.own(control) || !l.await(m.opt.Handshake) {
		return errNotTaken
	}

	conn, w, err := m.hail(control, hello{To: l.id, Lane: Control, Seq: l.seq, Seen: seen, Via: l.via})
	if err != nil {
		return fmt.Errorf("control lane of %s: %w", r.addr, err)
	}

	m.mu.Lock()
	l.welcomed = true
	l.wire = w.Wire
	l.state = w.State
	m.mu.Unlock()

	if !l.attach(Control, conn) {
		return errNotTaken
	}

	data, err := m.connect(ctx, l.id, r)
	if err != nil {
		return fmt.Errorf("data lane of %s: %w", r.addr, err)
	}
	if !l.own(data) {
		return errNotTaken
	}
	if conn, _, err = m.hail(data, hello{To: l.id, Lane: Data, Seq: l.seq, Seen: seen}); err != nil {
		return fmt.Errorf("data lane of %s: %w", r.addr, err)
	}
	if !l.attach(Data, conn) {
		return errNotTaken
	}
	return nil
}

// Namesake reports whether another live node with this node's name answers at addr. With TLS that node must show a certificate for the
// name. So a process that only has the gossip key cannot pretend to be one.
//
// A node that has stopped does not count. Neither does this node itself, which may answer at the address of an earlier life that was
// killed.
func (m *Mesh) Namesake(ctx context.Context, id NodeID, addr string) bool {
	c, err := m.connect(ctx, id, route{addr: addr, timeout: m.opt.Handshake})
	if err != nil {
		return false
	}
	defer func() { _ = c.Close() }()
	release := context.AfterFunc(ctx, func() { _ = c.Close() })
	defer release()
	_, _, err = m.hail(c, hello{To: id, Lane: Control, Seq: m.seq.Add(1)})
	var no *RefusedError
	return errors.As(err, &no) && no.Reason == RefusedNameTaken
}

// hail sends a hello on a new connection and waits for the welcome. It adds this node to h. The caller must use the returned
// connection from now on, because it may be wrapped in TLS.
func (m *Mesh) hail(c net.Conn, h hello) (net.Conn, *welcome, error) {
	if err := c.SetDeadline(time.Now().Add(m.opt.Handshake)); err != nil {
		return nil, nil, err
	}

	c = WithRawCalls(c)
	if m.opt.TLS != nil {
		conf := clientTLS(m.opt.TLS(), h.To.Name)
		t := tls.Client(c, conf)
		if err := t.Handshake(); err != nil {
			return nil, nil, fmt.Errorf("TLS: %w", err)
		}
		if err := certified(t, h.To.Name, conf.RootCAs); err != nil {
			return nil, nil, err
		}
		c = t
	}

	h.WireMin = m.opt.WireMin
	h.WireMax = m.opt.WireMax
	h.Cluster = m.opt.Cluster
	h.Config = m.opt.ConfigHash
	h.Node, h.State = m.opt.Self, m.state()

	if _, err := c.Write(h.append(nil)); err != nil {
		return nil, nil, fmt.Errorf("write hello: %w", err)
	}

	body, err := readFrame(c)
	if err != nil {
		return nil, nil, fmt.Errorf("read the answer to hello: %w", err)
	}

	w, err := parseAnswer(body)
	if err != nil {
		return nil, nil, err
	}
	if w.Node != h.To || w.Wire < m.opt.WireMin || w.Wire > m.opt.WireMax {
		return nil, nil, fmt.Errorf("%w: welcome of %s, wire version %d", errFrame, w.Node, w.Wire)
	}

	_ = c.SetDeadline(time.Time{}) // fails only on a closed connection, and then the next read fails too
	return c, w, nil
}

// dialFailed logs, counts and reports an attempt that failed.
func (m *Mesh) dialFailed(ctx context.Context, p *peer, id NodeID, err error) {
	if ctx.Err() != nil || errors.Is(err, errNotTaken) {
		return
	}

	refused := errors.Is(err, syscall.ECONNREFUSED)
	m.mu.Lock()
	p.dialErr = err.Error()
	m.mu.Unlock()

	if no, ok := errors.AsType[*RefusedError](err); ok {
		m.metrics.dials[dialRefused].Inc()
		m.metrics.refused[refusedByPeer][no.Reason].Inc()
		if m.told.first(id.Name, "refused us: "+no.Reason.String()) {
			m.log.Log(ctx, no.Reason.level(), "mesh hello refused by the peer", "peer", id.String(), "reason", no.Reason.String(), "text", no.Text)
		}
		m.opt.OnRefused(id, true, no.Reason)
		return
	}

	m.metrics.dials[dialFailed].Inc()
	if m.told.first(id.Name, "dial") {
		m.log.Warn("mesh dial failed, trying again until it works", "peer", id.String(), "err", err)
	}
	m.opt.OnDialError(id, refused, err)
}
