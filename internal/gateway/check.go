package gateway

import (
	"time"

	"gamed/internal/envelope"
	"gamed/internal/shard"
	"gamed/internal/shard/resend"
)

// socketCheck asks a player's owner whether a socket still belongs to the session. The owner confirms it, or closes the socket.
//
// While a gateway is out of the table, owners and rooms drop its sockets. A client that only listens notices nothing of that, and a later
// owner does not know the socket. So only the gateway can repeat a check that is lost.
type socketCheck struct {
	term  uint64 // of this node's table. An owner with an older one may still install a table without this node
	timer resend.Timer
}

// CheckSockets asks the owners of some partitions whether their players' sockets on this node still belong to their sessions. The owners
// also resend the pushes that those sockets have missed. It visits every socket.
func (g *Gateway) CheckSockets(partitions shard.PartitionSet) {
	for sock := range g.allSockets {
		sock.mu.Lock()
		if partitions.Has(sock.partition) {
			g.startCheck(sock)
		}
		sock.mu.Unlock()
	}
}

// CheckUnclaimedSockets is CheckSockets for the sockets that their player's new owner has not asked about. Example: the old owner has
// replicated a second login or a ban, and died before it sent GOAWAY. The new owner does not know that the socket exists.
func (g *Gateway) CheckUnclaimedSockets() {
	table := g.router.Table()
	for sock := range g.allSockets {
		sock.mu.Lock()
		if sock.isWelcomed() && sock.check == nil && sock.knownTo != table.PartitionTerm[sock.partition] {
			g.startCheck(sock)
		}
		sock.mu.Unlock()
	}
}

// isWelcomed reports whether the socket has got WELCOME, and is still open. The caller holds its mutex, as for the functions below.
func (sock *socket) isWelcomed() bool { return sock.own.isStarted && !sock.hasEnded }

func (g *Gateway) startCheck(sock *socket) {
	sock.check = new(socketCheck)
	g.busy.add(sock)
	g.sendCheck(sock, time.Now())
}

func (g *Gateway) sendCheck(sock *socket, now time.Time) {
	if !sock.isWelcomed() { // its WELCOME may be in flight, from before the owner has dropped it
		sock.check.timer.Set(now)
		return
	}

	sock.check.term = g.router.Table().Term
	sock.check.timer.Sent(now, resend.Normal, g.pathOf(envelope.Seen, sock))
	if g.sendSeen(sock, envelope.FlagConfirm) != nil {
		sock.check.timer.Rejected(now)
	}
}

// reportStreamOffsetToOwner tells the player's owner how far the client has received the player's own stream. If the message is lost with
// a link, the owner asks again.
func (g *Gateway) reportStreamOffsetToOwner(sock *socket) {
	if sock.isWelcomed() && g.sendSeen(sock, 0) != nil {
		g.startCheck(sock)
	}
}

func (g *Gateway) newSeen(sock *socket, flags envelope.Flags) envelope.Envelope {
	e := envelope.NewSeen(sock.key, sock.id, sock.own.offset, sock.conn.Age())
	e.Flags = flags
	e.Received = g.clusterMillis(time.Now()) // when the socket had that age
	return e
}

func (g *Gateway) sendSeen(sock *socket, flags envelope.Flags) error {
	e := g.newSeen(sock, flags)
	sock.knownTo = g.router.Table().PartitionTerm[sock.partition]
	return g.router.RouteToPartition(&e, sock.partition)
}
