package mesh

import (
	"fmt"
	"maps"
	"strings"
)

// larger orders nodes. When two nodes dial each other at the same time, the dial of the larger one is kept.
func larger(a, b NodeID) bool {
	if c := strings.Compare(a.Name, b.Name); c != 0 {
		return c > 0
	}
	return a.Boot > b.Boot
}

// claim decides on a control hello that judge has accepted. It returns the new current link of the peer, or a refusal.
func (m *Mesh) claim(h *hello, wire uint16) (l *link, reason Refusal, text string) {
	m.mu.Lock()
	var old *link
	defer func() {
		m.mu.Unlock()
		if old != nil {
			old.close(ClosedReplaced, nil)
		}
	}()

	name := h.Node.Name
	switch {
	case m.stopped:
		return nil, RefusedStopping, "the node is going down"
	case m.cuts[name]:
		return nil, RefusedCut, "cut off by hand"
	}

	p := m.peer(name)
	if cur := p.current; cur != nil {
		if reason, text, ok := m.replaces(h, p, cur); !ok {
			return nil, reason, text
		}
		old = cur
	}

	if p.seenOf != h.Node {
		p.seenOf = h.Node
		p.seen = 0
	}

	p.seen = max(p.seen, h.Seq)
	l = m.newLink(p, h.Node, false, h.Seq, h.Via)
	l.wire = wire
	l.state = h.State
	return l, 0, ""
}

// replaces decides whether a hello may replace the peer's current link. See "Two dials at the same time" in the package comment.
func (m *Mesh) replaces(h *hello, p *peer, cur *link) (reason Refusal, text string, ok bool) {
	switch {
	case cur.id != h.Node: // another life of the same name: only a life that SetPeers wants may replace one that is alive
		wanted := p.wanted && p.id == h.Node
		if !wanted && cur.heardWithin(m.opt.Heartbeat*3/2) {
			return RefusedNameTaken, fmt.Sprintf("%s is here and alive", cur.id), false
		}
		return 0, "", true
	case !cur.dialed: // the peer dialed that link: it dials again only after it has lost it
		ok = h.Seq > cur.seq
	case h.Seen >= cur.seq: // the peer had accepted our dial and has lost that link
		ok = true
	default: // both dials are in flight, or the peer sent this before it accepted ours
		ok = !cur.welcomed && larger(h.Node, m.opt.Self)
	}

	if !ok {
		return RefusedSettled, "another link to this node is kept", false
	}
	return 0, "", true
}

// claimDial creates the link for a dial that has reached the peer's host. It returns false when another dial was faster.
func (m *Mesh) claimDial(p *peer, id NodeID, via string) (l *link, seen uint64, ok bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	isWanted := p.wanted && p.id == id && !m.cuts[p.name]
	if m.stopped || p.current != nil || !isWanted {
		return nil, 0, false
	}
	if p.seenOf == id {
		seen = p.seen
	}
	return m.newLink(p, id, true, m.seq.Add(1), via), seen, true
}

// join returns the link that the hello of a data lane belongs to.
func (m *Mesh) join(h *hello) (*link, bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	p := m.peers[h.Node.Name]
	if p == nil || p.current == nil {
		return nil, false
	}
	if p.current.dialed || p.current.id != h.Node || p.current.seq != h.Seq {
		return nil, false
	}
	return p.current, true
}

// publish makes a link visible to Send, or removes it. It returns false when the link is no longer the peer's current one.
func (m *Mesh) publish(l *link, up bool) bool {
	m.mu.Lock()
	defer m.mu.Unlock()

	if isOver := m.stopped || l.peer.current != l || l.dead(); up && isOver {
		return false
	}

	old := *m.links.Load()
	if !up && old[l.id] != l {
		return false
	}

	links := maps.Clone(old)
	if up {
		links[l.id] = l
	} else {
		delete(links, l.id)
	}

	m.links.Store(&links)
	return true
}

// release records that a link has ended, so that its peer may dial again.
func (m *Mesh) release(l *link) {
	m.mu.Lock()
	defer m.mu.Unlock()
	p := l.peer
	if p.current == l {
		p.current = nil
	}
	close(l.ended)
	m.forget(p)
}
