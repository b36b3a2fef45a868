package node

import (
	"context"
	"time"

	"gamed/internal/base/timing"
	"gamed/internal/base/wait"
	"gamed/internal/cluster"
	"gamed/protocol"
)

// minorityDetector detects, with --policy quorum, that this node is on the minority side of a network partition and may not serve players.
// The players are then disconnected, and may reconnect to the other side. It is used by one goroutine.
type minorityDetector struct {
	since      time.Time // when the majority became unreachable; zero: it is reachable
	hasFired   bool
	extraDelay time.Duration // beyond minorityAfter
}

// minorityAfter is how long the majority must be unreachable before players are disconnected. A brief network outage must not disconnect
// them.
const minorityAfter = time.Second

// shouldDisconnectPlayers reports whether the players must be disconnected now. It does so once for each time that the majority is lost.
func (m *minorityDetector) shouldDisconnectPlayers(now time.Time, hasMajority bool) bool {
	switch {
	case hasMajority:
		*m = minorityDetector{extraDelay: m.extraDelay}
	case m.since.IsZero():
		m.since = now
	case !m.hasFired && now.Sub(m.since) >= minorityAfter+m.extraDelay:
		m.hasFired = true
		return true
	}
	return false
}

// disconnectPlayersWhenNotServing disconnects the players whenever this node can no longer reach the majority, or has no lease for another
// reason. The node may not know that the others have excluded it: if its disk hangs, it cannot install the cluster table that says so.
func (n *Node) disconnectPlayersWhenNotServing(ctx context.Context) {
	minority := minorityDetector{}
	withoutLease := minorityDetector{extraDelay: timing.DisconnectWithoutLease - minorityAfter}
	for now := range wait.Ticks(ctx, wait.Tick) {
		if n.router.Table().Term == 0 || n.draining.Load() {
			continue
		}

		status := n.cluster.Status()
		if n.opt.Config.Policy == cluster.Quorum && minority.shouldDisconnectPlayers(now, !status.IsMinority) {
			n.log.Warn("no majority of the voters is reachable: players are redirected until it is")
			n.ops.RecordEvent("minority", n.router.Self().Name, "no majority is reachable")
			n.core.Gateway.GoawayAll(protocol.CodeUnavailable, "no majority of the cluster is reachable from here", 500)
		}

		if withoutLease.shouldDisconnectPlayers(now, status.WhyNotServing == "" || status.IsMinority) {
			n.log.Warn("the cluster has left this node out: players are redirected until it is readmitted", "why", status.WhyNotServing)
			n.core.Gateway.GoawayAll(protocol.CodeUnavailable, "the cluster has left this node out", 500)
		}
	}
}
