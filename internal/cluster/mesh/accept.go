package mesh

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"gamed/internal/limit"
	"gamed/internal/wait"
)

// accept accepts connections until the mesh stops. It returns an error only if something else has closed the listener. After other errors,
// such as too many open files, it pauses and tries again.
func (m *Mesh) accept() error {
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
			if m.told.first("", "accept") {
				m.log.Error("mesh accept failed, trying again until it works", "err", err)
			}
			wait.Sleep(m.ctx, pause)
			pause = min(2*pause, time.Second)
			continue
		}

		pause = 5 * time.Millisecond
		place := m.greets.Take(c)
		m.mu.Lock()
		ok := m.spawn(func() {
			defer place.Release()
			m.greet(c, place)
		})
		m.mu.Unlock()

		if !ok {
			_ = c.Close()
			place.Release()
		}
	}
}

// greet reads the hello of an accepted connection. It then makes the connection a lane of a link, or refuses it.
func (m *Mesh) greet(raw net.Conn, place *limit.Slot) {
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
			if place.Evicted() {
				m.metrics.refused[refusedByUs][RefusedCrowded].Inc()
				return
			}
			m.refused(nil, raw, RefusedCertificate, "TLS: "+err.Error())
			return
		}
		c = t
	}

	body, err := readFrame(c)
	if err != nil {
		if place.Evicted() {
			m.metrics.refused[refusedByUs][RefusedCrowded].Inc()
			return
		}
		if errors.Is(err, io.EOF) { // a port check: the other side only tested whether the port is open
			_ = raw.Close()
			return
		}
		m.refuse(nil, c, raw, RefusedBadHello, "no hello: "+err.Error())
		return
	}

	h, err := parseHello(body)
	if err != nil {
		m.refuse(nil, c, raw, RefusedBadHello, err.Error())
		return
	}

	if t, ok := c.(*tls.Conn); ok {
		if err := certified(t, h.Node.Name, conf.RootCAs); err != nil {
			m.refuse(h, c, raw, RefusedCertificate, err.Error())
			return
		}
	}

	// If the other node has this node's own name, an operator may have made a mistake. That node must get the specific refusal: see
	// Namesake.
	if h.Node.Name != m.opt.Self.Name && !m.opt.Expected(h.Node) {
		m.refuse(h, c, raw, RefusedStranger, "no such member is known here: a node joins by gossip first")
		return
	}
	if reason, text, ok := m.opt.judge(h); !ok {
		m.refuse(h, c, raw, reason, text)
		return
	}

	place.Keep(true) // it is a node, and may have to wait until its last link has ended
	wire := min(h.WireMax, m.opt.WireMax)
	switch {
	case h.Target.Name != "":
		place.Release() // tunnels have their own limit
		m.forward(h, c, raw, wire)
	case h.Lane == Control:
		m.takeControl(h, c, raw, wire)
	default:
		m.takeData(h, c, raw, wire)
	}
}

func (m *Mesh) takeControl(h *hello, c, raw net.Conn, wire uint16) {
	l, reason, text := m.claim(h, wire)
	if l == nil {
		m.refuse(h, c, raw, reason, text)
		return
	}
	if !l.own(raw) {
		return
	}
	if !l.await(m.opt.Handshake) {
		l.close(ClosedHello, nil)
		return
	}
	if err := m.welcome(c, wire); err != nil || !l.attach(Control, c) {
		l.close(ClosedHello, err)
	}
}

func (m *Mesh) takeData(h *hello, c, raw net.Conn, wire uint16) {
	l, ok := m.join(h)
	if !ok {
		m.refuse(h, c, raw, RefusedNoLink, "the control lane of this link is gone")
		return
	}
	if !l.own(raw) {
		return
	}
	if err := m.welcome(c, wire); err != nil || !l.attach(Data, c) {
		l.close(ClosedHello, err)
	}
}

func (m *Mesh) welcome(c net.Conn, wire uint16) error {
	w := welcome{Node: m.opt.Self, Wire: wire, State: m.state()}
	if _, err := c.Write(w.append(nil)); err != nil {
		return fmt.Errorf("write welcome: %w", err)
	}
	return c.SetDeadline(time.Time{})
}

// refuse sends a refusal with its reason, makes sure that the peer can read it, and closes the connection.
func (m *Mesh) refuse(h *hello, c, raw net.Conn, reason Refusal, text string) {
	m.refused(h, raw, reason, text)
	defer func() { _ = raw.Close() }()

	if reason == RefusedCut {
		return
	}

	_ = raw.SetDeadline(time.Now().Add(min(m.opt.Handshake, 500*time.Millisecond)))
	if _, err := c.Write(appendRefusal(nil, reason, text)); err != nil {
		return
	}
	if half, ok := c.(interface{ CloseWrite() error }); ok && half.CloseWrite() == nil {
		_, _ = io.CopyN(io.Discard, raw, 64<<10) // unread bytes would turn the close into a reset, and the peer would lose the answer
	}
}

// refused logs, counts and reports a refusal by this node.
func (m *Mesh) refused(h *hello, raw net.Conn, reason Refusal, text string) {
	m.metrics.refused[refusedByUs][reason].Inc()
	if m.ctx.Err() != nil {
		return
	}

	var id NodeID
	addr := raw.RemoteAddr().String()
	who, _, err := net.SplitHostPort(addr)
	if err != nil {
		who = addr
	}
	if h != nil {
		id = h.Node
		who = h.Node.Name
	}
	if m.told.first(who, "refused: "+reason.String()) {
		m.log.Log(m.ctx, reason.level(), "mesh hello refused", "peer", id.String(), "addr", addr, "reason", reason.String(), "text", text)
	}
	m.opt.OnRefused(id, false, reason)
}
