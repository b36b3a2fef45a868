package cluster

import (
	"context"
	"fmt"
	"time"

	"gamed/internal/shard"
)

// Two nodes may have the same name. Either somebody has copied a configuration, or gossip still lists an earlier life of this node that was
// killed a moment ago. A node finds out while it starts, before it takes part. If the other node (the twin) is really there, the starting
// node ends with ErrDuplicate.
//
// Gossip only tells where to ask. Any process with the gossip key can announce any node. So a twin counts only if it answers over the mesh,
// where it needs a certificate for the name.
//
// A node that has served never ends because of a twin: the newcomer does. But if it was away, and the cluster has taken the
// newcomer meanwhile, all nodes refuse it. Then it ends with ErrReplaced.
const (
	askAgain    = time.Second
	askTimeout  = 2 * time.Second
	askAtOnce   = 8                     // number of twins that are asked at the same time
	firstLook   = 50 * time.Millisecond // time after the first node that gossip reported; by then gossip has reported all nodes it knows
	heldMax     = 10 * time.Second      // invented twins can delay a start by at most this
	takenMax    = 4 * time.Second       // how long other nodes may say that the name is taken; by then the link of a dead node is down
	takenRecent = 3 * time.Second
)

// held reports whether the mesh must not dial yet. It waits until gossip has reported all nodes, and while a node with this node's name may
// be alive.
func (l *loop) held(now time.Time) bool {
	switch {
	case l.meta.HasServed:
		return false
	case l.first.IsZero() || now.Sub(l.first) < firstLook:
		return true
	case now.Sub(l.first) > heldMax: // a real twin has been found by now, and otherwise the other nodes refuse this one
		return false
	}

	for _, m := range l.members {
		if l.twin(m) && !m.silent {
			return true
		}
	}
	return false
}

// twin reports whether gossip lists m as a live node with this node's name.
func (l *loop) twin(m *member) bool {
	isLive := m.gossip && !m.left && m.unfit == ""
	return isLive && m.id.Name == l.self.Name
}

// askTwins asks the nodes with this node's name whether they are alive. It does so only while this node starts.
func (l *loop) askTwins(now time.Time) {
	if l.meta.HasServed {
		return
	}

	for _, m := range l.members {
		isAsked := m.asking || now.Sub(m.asked) < askAgain
		if !l.twin(m) || isAsked || l.asking >= askAtOnce {
			continue
		}
		m.asking = true
		m.asked = now
		l.asking++
		id := m.id
		addr := m.meta.Mesh
		l.cluster.tasks.Go(func() {
			ctx, cancel := context.WithTimeout(l.ctx, askTimeout)
			defer cancel()
			alive := l.cluster.mesh.Namesake(ctx, id, addr)
			l.cluster.inbox.put(func(in *letters) { keep(in, &in.twins, id, alive) })
		})
	}
}

// answered handles the answer of a twin, or its silence. If both nodes are starting, the one that started first stays.
func (l *loop) answered(id shard.NodeID, alive bool) {
	l.asking--
	m := l.members[id]
	if m == nil {
		return
	}
	m.asking = false
	m.silent = !alive
	if hasTwin := alive && l.twin(m); hasTwin && !l.meta.HasServed && l.yields(&m.meta) {
		l.cluster.fatal(fmt.Errorf("%w (%s at %s)", ErrDuplicate, id, m.addr))
	}
}

func (l *loop) yields(other *meta) bool {
	mine := &l.meta
	switch {
	case other.HasServed != mine.HasServed:
		return other.HasServed
	case other.Started != mine.Started:
		return other.Started < mine.Started
	}
	return other.Node.Boot < mine.Node.Boot
}

// nameTaken handles a refusal by another node that already has a link to a node of this name. If the name stays taken while this node
// starts or has no link, this node ends.
func (l *loop) nameTaken(by shard.NodeID, now time.Time) {
	if l.taken.IsZero() || now.Sub(l.takenLast) > takenRecent {
		l.taken = now
	}

	l.takenLast = now
	switch {
	case now.Sub(l.taken) <= takenMax:
	case !l.meta.HasServed:
		l.cluster.fatal(fmt.Errorf("%w (says %s)", ErrDuplicate, by))
	case len(l.status.Kin) == 0:
		l.cluster.fatal(fmt.Errorf("%w (says %s)", ErrReplaced, by))
	}
}
