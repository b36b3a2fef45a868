package gateway

import (
	"gamed/internal/base/sched"
	"gamed/internal/envelope"
)

// backlogReporter is a Conn that knows how far its client is behind.
type backlogReporter interface{ UnsentBytes() int }

// maxQuietBacklog is how many unsent bytes may wait for a client before its player's entity rejects unsolicited pushes, such as those that
// other players cause.
const maxQuietBacklog = 4 << 10

// WatchBacklog handles AskBacklog. If the socket is behind, it notifies the player's entity repeatedly until the client has caught up.
func (g *Gateway) WatchBacklog(connID uint64) {
	if sock := g.findSocket(connID); sock != nil && sock.isBacklogWatched.CompareAndSwap(false, true) {
		g.reportBacklog(sock)
	}
}

func (g *Gateway) reportBacklog(sock *socket) {
	conn, isReporter := sock.conn.Conn.(backlogReporter)
	if !isReporter || conn.UnsentBytes() <= maxQuietBacklog {
		sock.isBacklogWatched.Store(false)
		return
	}

	sock.mu.Lock()
	defer sock.mu.Unlock()
	_ = g.router.RouteToPartition(new(envelope.NewBacklog(sock.key, sock.id)), sock.partition) // the next one replaces a lost one
	sched.AfterFunc(envelope.BacklogInterval, func() { g.reportBacklog(sock) })
}
