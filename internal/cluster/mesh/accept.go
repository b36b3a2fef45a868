package mesh

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"gamed/internal/base/limit"
	"gamed/internal/base/wait"
)

// acceptLoop accepts connections until the mesh stops. It returns an error only if something else has closed the listener. After other
// errors, such as too many open files, it waits and retries.
func (m *Mesh) acceptLoop() error {
	pause := 5 * time.Millisecond
	for {
		c, err := m.opt.Listen.Accept()
		if err != nil {
			if m.ctx.Err() != nil {
				return nil
			}
			if errors.Is(err, net.ErrClosed) {
				return fmt.Errorf("mesh: accept: %w", err)
			}
			if m.logOnce.markLogged("", "accept") {
				m.log.Error("mesh accept failed, retrying", "err", err)
			}
			wait.Sleep(m.ctx, pause)
			pause = min(2*pause, time.Second)
			continue
		}

		pause = 5 * time.Millisecond
		slot := m.handshakeSlots.Take(c)
		m.mu.Lock()
		ok := m.spawnUnlessStopped(func() {
			defer slot.Release()
			m.handleInboundConn(c, slot)
		})
		m.mu.Unlock()

		if !ok {
			_ = c.Close()
			slot.Release()
		}
	}
}

// handleInboundConn reads the hello of an accepted connection. It then makes the connection a lane of a link, or rejects it.
func (m *Mesh) handleInboundConn(raw net.Conn, slot *limit.Slot) {
	release := context.AfterFunc(m.ctx, func() { _ = raw.Close() })
	defer release()

	_ = raw.SetDeadline(time.Now().Add(m.opt.Handshake))
	c := WithRawCalls(raw)
	var conf *tls.Config
	if m.opt.TLS != nil {
		conf = serverTLS(m.opt.TLS())
		t := tls.Server(c, conf)
		if err := t.Handshake(); err != nil {
			_ = raw.Close()
			if slot.WasEvicted() {
				m.metrics.refused[refusedByUs][RefusedCrowded].Inc()
				return
			}
			m.recordRefusal(nil, raw, RefusedCertificate, "TLS: "+err.Error())
			return
		}
		c = t
	}

	body, err := readFrame(c)
	if err != nil {
		if slot.WasEvicted() {
			m.metrics.refused[refusedByUs][RefusedCrowded].Inc()
			return
		}
		if errors.Is(err, io.EOF) { // a port check: the other side only tested whether the port is open
			_ = raw.Close()
			return
		}
		m.refuseAndClose(nil, c, raw, RefusedBadHello, "no hello: "+err.Error())
		return
	}

	h, err := parseHello(body)
	if err != nil {
		m.refuseAndClose(nil, c, raw, RefusedBadHello, err.Error())
		return
	}

	if t, ok := c.(*tls.Conn); ok {
		if err := verifyNodeCertificate(t.ConnectionState(), h.Node.Name, conf.RootCAs); err != nil {
			m.refuseAndClose(h, c, raw, RefusedCertificate, err.Error())
			return
		}
	}

	// If the other node has this node's own name, an operator may have made a mistake. That node must get the specific refusal: see
	// DialDuplicate.
	if h.Node.Name != m.opt.Self.Name && !m.opt.IsKnownMember(h.Node) {
		m.refuseAndClose(h, c, raw, RefusedNotMember, "no such member is known here: a node joins by gossip first")
		return
	}
	if reason, text, ok := m.opt.validateHello(h); !ok {
		m.refuseAndClose(h, c, raw, reason, text)
		return
	}

	slot.SetProtected(true) // it is a node, and may have to wait until its last link has ended
	wireVersion := min(h.WireMax, m.opt.WireMax)
	switch {
	case h.Target.Name != "":
		slot.Release() // tunnels have their own limit
		m.serveTunnel(h, c, raw, wireVersion)
	case h.Lane == Control:
		m.acceptControlLane(h, c, raw, wireVersion)
	default:
		m.acceptDataLane(h, c, raw, wireVersion)
	}
}

func (m *Mesh) acceptControlLane(h *hello, c, raw net.Conn, wireVersion uint16) {
	l, reason, text := m.registerInboundLink(h, wireVersion)
	if l == nil {
		m.refuseAndClose(h, c, raw, reason, text)
		return
	}
	if !l.trackConnForClose(raw) {
		return
	}
	if !l.waitForPreviousLink(m.opt.Handshake) {
		l.close(ClosedHello, nil)
		return
	}
	if err := m.sendWelcome(c, wireVersion); err != nil || !l.attachLane(Control, c) {
		l.close(ClosedHello, err)
	}
}

func (m *Mesh) acceptDataLane(h *hello, c, raw net.Conn, wireVersion uint16) {
	l, ok := m.findLinkForDataLane(h)
	if !ok {
		m.refuseAndClose(h, c, raw, RefusedNoLink, "the control lane of this link is gone")
		return
	}
	if !l.trackConnForClose(raw) {
		return
	}
	if err := m.sendWelcome(c, wireVersion); err != nil || !l.attachLane(Data, c) {
		l.close(ClosedHello, err)
	}
}

func (m *Mesh) sendWelcome(c net.Conn, wireVersion uint16) error {
	w := welcome{Node: m.opt.Self, Wire: wireVersion, State: m.localStatePayload(), PlayersAddr: m.opt.PlayersAddr(), Padding: paddingSize}
	if _, err := c.Write(w.appendTo(nil)); err != nil {
		return fmt.Errorf("write welcome: %w", err)
	}
	return c.SetDeadline(time.Time{})
}

// refuseAndClose sends a rejection with its reason, makes sure that the peer can read it, and closes the connection.
func (m *Mesh) refuseAndClose(h *hello, c, raw net.Conn, reason Refusal, text string) {
	m.recordRefusal(h, raw, reason, text)
	defer func() { _ = raw.Close() }()

	if reason == RefusedCut {
		return
	}

	_ = raw.SetDeadline(time.Now().Add(min(m.opt.Handshake, 500*time.Millisecond)))
	if _, err := c.Write(appendRefusal(nil, reason, text)); err != nil {
		return
	}
	if half, ok := c.(interface{ CloseWrite() error }); ok && half.CloseWrite() == nil {
		_, _ = io.CopyN(io.Discard, raw, 64<<10) // unread bytes would turn the close into a reset, and the peer would lose the reply
	}
}

// recordRefusal logs, counts and reports a handshake that this node rejected.
func (m *Mesh) recordRefusal(h *hello, raw net.Conn, reason Refusal, text string) {
	m.metrics.refused[refusedByUs][reason].Inc()
	if m.ctx.Err() != nil {
		return
	}

	var id NodeID
	addr := raw.RemoteAddr().String()
	remote, _, err := net.SplitHostPort(addr)
	if err != nil {
		remote = addr
	}
	if h != nil {
		id = h.Node
		remote = h.Node.Name
	}
	if m.logOnce.markLogged(remote, "refused: "+reason.String()) {
		m.log.Log(m.ctx, reason.logLevel(), "mesh hello refused", "peer", id.String(), "addr", addr, "reason", reason.String(), "text", text)
	}
	m.opt.OnRefused(id, false, reason)
}
