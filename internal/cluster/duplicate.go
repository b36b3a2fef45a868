package cluster

import (
	"context"
	"fmt"
	"time"

	"gamed/internal/shard"
)

// Two nodes may have the same name. Either somebody has copied a configuration, or gossip still lists an earlier process of this node that
// was killed a moment ago. A node finds out while it starts, before it takes part. If the other node (the duplicate) is really there, the
// starting node exits with ErrDuplicate.
//
// Gossip only provides the address to check. Any process with the gossip key can announce any node. So a duplicate counts only if it
// responds over the mesh, where it needs a certificate for the name.
//
// A node that has served never exits because of a duplicate: the newcomer does. But if it was away, and the cluster has admitted the
// newcomer meanwhile, all nodes reject it. Then it exits with ErrReplaced.
const (
	duplicateCheckInterval = time.Second
	duplicateCheckTimeout  = 2 * time.Second
	maxDuplicateChecks     = 8                     // number of duplicates that are checked at the same time
	firstGossipWait        = 50 * time.Millisecond // gossip reports all nodes that it knows within this time of the first one
	maxDialDelay           = 10 * time.Second      // the longest that forged duplicates can delay startup
	nameTakenGrace         = 4 * time.Second       // how long others may say that the name is taken; by then a dead node's link is down
	nameTakenResetAfter    = 3 * time.Second
)

// mustDelayDialing reports whether the mesh must not dial yet. Dialing is delayed until gossip has had time to report all nodes, and for as
// long as another node with this node's name may be alive.
func (l *eventLoop) mustDelayDialing(now time.Time) bool {
	switch {
	case l.meta.HasServed:
		return false
	case l.firstGossipAt.IsZero() || now.Sub(l.firstGossipAt) < firstGossipWait:
		return true
	case now.Sub(l.firstGossipAt) > maxDialDelay: // a real duplicate has been found by now, and otherwise the other nodes reject this one
		return false
	}

	for _, m := range l.members {
		if l.isLiveDuplicateOfSelf(m) && !m.failedCheck {
			return true
		}
	}
	return false
}

// isLiveDuplicateOfSelf reports whether gossip lists m as a live node with this node's name, and not in another cluster.
func (l *eventLoop) isLiveDuplicateOfSelf(m *peerProcess) bool {
	isLive := m.isAliveInGossip && !m.hasLeft && m.incompatibility == ""
	return isLive && m.id.Name == l.self.Name && !m.meta.Cluster.isStrangerTo(l.meta.Cluster)
}

// checkNodesWithSameName asks the nodes with this node's name whether they are alive. It does so only while this node starts.
func (l *eventLoop) checkNodesWithSameName(now time.Time) {
	if l.meta.HasServed {
		return
	}

	for _, m := range l.members {
		wasChecked := m.isBeingChecked || now.Sub(m.checkedAt) < duplicateCheckInterval
		if !l.isLiveDuplicateOfSelf(m) || wasChecked || l.activeChecks >= maxDuplicateChecks {
			continue
		}
		m.isBeingChecked = true
		m.checkedAt = now
		l.activeChecks++
		id := m.id
		addr := m.meta.Mesh
		l.cluster.tasks.Go(func() {
			ctx, cancel := context.WithTimeout(l.ctx, duplicateCheckTimeout)
			defer cancel()
			alive := l.cluster.mesh.DialDuplicate(ctx, id, addr)
			l.cluster.inbox.updateAndWake(func(in *inboxBatch) { putBounded(in, &in.duplicateChecks, id, alive) })
		})
	}
}

// handleDuplicateCheckResult handles the result of checking a duplicate. If both nodes are starting, the one that started first stays.
func (l *eventLoop) handleDuplicateCheckResult(id shard.NodeID, isAlive bool) {
	l.activeChecks--
	m := l.members[id]
	if m == nil {
		return
	}
	m.isBeingChecked = false
	m.failedCheck = !isAlive
	if hasDuplicate := isAlive && l.isLiveDuplicateOfSelf(m); hasDuplicate && !l.meta.HasServed && l.shouldYieldName(&m.meta) {
		l.cluster.stopWithError(fmt.Errorf("%w (%s at %s)", ErrDuplicate, id, m.addr))
	}
}

func (l *eventLoop) shouldYieldName(other *nodeMeta) bool {
	mine := &l.meta
	switch {
	case other.HasServed != mine.HasServed:
		return other.HasServed
	case other.Started != mine.Started:
		return other.Started < mine.Started
	}
	return other.Node.Boot < mine.Node.Boot
}

// handleNameTakenRefusal handles a rejection by another node that already has a link to a node of this name. If the name stays taken while
// this node starts or has no link, this node exits.
func (l *eventLoop) handleNameTakenRefusal(by shard.NodeID, now time.Time) {
	if l.nameTakenSince.IsZero() || now.Sub(l.nameTakenLastAt) > nameTakenResetAfter {
		l.nameTakenSince = now
	}

	l.nameTakenLastAt = now
	switch {
	case now.Sub(l.nameTakenSince) <= nameTakenGrace:
	case !l.meta.HasServed:
		l.cluster.stopWithError(fmt.Errorf("%w (reported by %s)", ErrDuplicate, by))
	case len(l.status.Peers) == 0:
		l.cluster.stopWithError(fmt.Errorf("%w (reported by %s)", ErrReplaced, by))
	}
}
