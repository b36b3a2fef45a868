package gateway

import (
	"time"

	"gamed/internal/envelope"
	"gamed/internal/shard"
)

// CheckSockets asks the owners of some partitions whether their players' sockets on this node still belong to their sessions. The owners
// also resend the pushes that those sockets have missed. It visits every socket, and asks once: the audit is the retry.
func (g *Gateway) CheckSockets(partitions shard.PartitionSet) {
	for sock := range g.allSockets {
		sock.mu.Lock()
		if partitions.Has(sock.partition) {
			g.reportStreamOffsetToOwner(sock)
		}
		sock.mu.Unlock()
	}
}

// isWelcomed reports whether the socket has got WELCOME, and is still open. The caller holds its mutex, as for the functions below.
func (sock *socket) isWelcomed() bool { return sock.own.isStarted && !sock.hasEnded }

// reportStreamOffsetToOwner tells the player's owner how far the client has received the player's own stream. If the message is lost,
// the owner asks again, or its next push shows the gap again.
func (g *Gateway) reportStreamOffsetToOwner(sock *socket) {
	if sock.isWelcomed() {
		_ = g.router.RouteToPartition(new(g.newSeen(sock, 0)), sock.partition)
	}
}

func (g *Gateway) newSeen(sock *socket, flags envelope.Flags) envelope.Envelope {
	e := envelope.NewSeen(sock.key, sock.id, sock.own.offset, sock.conn.Age())
	e.Flags = flags
	e.Received = g.clusterMillis(time.Now()) // when the socket had that age
	return e
}
