package mesh

import (
	"fmt"
	"maps"
	"strings"
)

// winsDialTie reports whether a is larger than b. When two nodes dial each other at the same time, the dial of the larger one is kept.
func winsDialTie(a, b NodeID) bool {
	if c := strings.Compare(a.Name, b.Name); c != 0 {
		return c > 0
	}
	return a.Boot > b.Boot
}

// registerInboundLink accepts or rejects a peer's dial, given the hello of its control connection, which has passed validateHello. It
// returns the new current link of the peer, or a refusal.
func (m *Mesh) registerInboundLink(h *hello, wireVersion uint16) (l *link, reason Refusal, text string) {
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
	case m.isStopped:
		return nil, RefusedStopping, "the node is shutting down"
	case m.cuts[name]:
		return nil, RefusedCut, "cut off by hand"
	}

	p := m.getOrAddPeer(name)
	if cur := p.current; cur != nil {
		if reason, text, ok := m.mayReplaceLink(h, p, cur); !ok {
			return nil, reason, text
		}
		old = cur
	}

	if p.seenOf != h.Node {
		p.seenOf = h.Node
		p.seenSeq = 0
	}

	p.seenSeq = max(p.seenSeq, h.Seq)
	l = m.newLink(p, h.Node, false, h.Seq, h.Via)
	l.wireVersion = wireVersion
	l.helloState = h.State
	l.playersAddr = h.PlayersAddr
	return l, 0, ""
}

// mayReplaceLink decides whether a hello may replace the peer's current link. See "Two dials at the same time" in the package comment.
func (m *Mesh) mayReplaceLink(h *hello, p *peer, cur *link) (reason Refusal, text string, ok bool) {
	switch {
	case cur.id != h.Node: // another process of the same name: only a process that SetPeers wants may replace one that is alive
		wanted := p.isWanted && p.id == h.Node
		if !wanted && cur.wasHeardWithin(m.opt.Heartbeat*3/2) {
			return RefusedNameTaken, fmt.Sprintf("%s is here and alive", cur.id), false
		}
		return 0, "", true
	case !cur.isOutbound: // the peer dialed that link: it dials again only after it has lost it
		ok = h.Seq > cur.seq
	case h.Seen >= cur.seq: // the peer had accepted our dial and has lost that link
		ok = true
	default: // both dials are in flight, or the peer sent this before it accepted ours
		ok = !cur.isWelcomed && winsDialTie(h.Node, m.opt.Self)
	}

	if !ok {
		return RefusedSettled, "another link to this node is kept", false
	}
	return 0, "", true
}

// registerOutboundLink creates the link for a dial that has reached the peer's host. It returns false when another dial was faster.
func (m *Mesh) registerOutboundLink(p *peer, id NodeID, via string) (l *link, seenSeq uint64, ok bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	isWanted := p.isWanted && p.id == id && !m.cuts[p.name]
	if m.isStopped || p.current != nil || !isWanted {
		return nil, 0, false
	}
	if p.seenOf == id {
		seenSeq = p.seenSeq
	}
	return m.newLink(p, id, true, m.dialSeq.Add(1), via), seenSeq, true
}

// findLinkForDataLane returns the link that the hello of a data lane belongs to.
func (m *Mesh) findLinkForDataLane(h *hello) (*link, bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	p := m.peers[h.Node.Name]
	if p == nil || p.current == nil {
		return nil, false
	}
	if p.current.isOutbound || p.current.id != h.Node || p.current.seq != h.Seq {
		return nil, false
	}
	return p.current, true
}

// setLinkAvailableForSend makes a link visible to Send, or removes it. It returns false when the link is no longer the peer's current one.
func (m *Mesh) setLinkAvailableForSend(l *link, isAvailable bool) (isChanged bool) {
	m.mu.Lock()
	defer m.mu.Unlock()

	if isOver := m.isStopped || l.peer.current != l || l.isClosing(); isAvailable && isOver {
		return false
	}

	old := *m.links.Load()
	if !isAvailable && old[l.id] != l {
		return false
	}

	links := maps.Clone(old)
	if isAvailable {
		links[l.id] = l
	} else {
		delete(links, l.id)
	}

	m.links.Store(&links)
	return true
}

// markLinkEnded records that a link has ended, so that its peer may dial again.
func (m *Mesh) markLinkEnded(l *link) {
	m.mu.Lock()
	defer m.mu.Unlock()
	p := l.peer
	if p.current == l {
		p.current = nil
	}
	close(l.ended)
	m.deletePeerIfUnused(p)
}
