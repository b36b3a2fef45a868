package node

import (
	"context"
	"time"

	"gamed/internal/cluster"
	"gamed/internal/wait"
	"gamed/protocol"
)

// minorityDetector notices, with --policy quorum, that this node is on the smaller side of a split and may not serve players. The players
// are then sent away, perhaps to the other side. It is used by one goroutine.
type minorityDetector struct {
	since    time.Time // when the majority was first found to be out of reach; zero: it is in reach
	hasFired bool
}

// minorityAfter is how long the majority must be out of reach before players are sent away. A short pause of the network is no reason.
const minorityAfter = time.Second

// shouldDisconnectPlayers reports whether the players must be sent away now. It does so once for each time that the majority is lost.
func (m *minorityDetector) shouldDisconnectPlayers(now time.Time, hasMajority bool) bool {
	switch {
	case hasMajority:
		*m = minorityDetector{}
	case m.since.IsZero():
		m.since = now
	case !m.hasFired && now.Sub(m.since) >= minorityAfter:
		m.hasFired = true
		return true
	}
	return false
}

// disconnectPlayersInMinority sends the players away whenever this node can no longer reach the majority.
func (n *Node) disconnectPlayersInMinority(ctx context.Context) {
	var m minorityDetector
	for now := range wait.Ticks(ctx, 100*time.Millisecond) {
		isWatching := n.opt.Config.Policy == cluster.Quorum && n.router.Table().Term != 0 && !n.draining.Load()
		if isWatching && m.shouldDisconnectPlayers(now, !n.cluster.Status().IsMinority) {
			n.log.Warn("no majority of the voters is in reach: players are sent away until it is")
			n.ops.Record("minority", n.router.Self().Name, "no majority is in reach")
			n.core.Gateway.GoawayAll(protocol.CodeUnavailable, "no majority of the cluster is in reach here", 500)
		}
	}
}
