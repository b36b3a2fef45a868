package gateway

import (
	"gamed/internal/entity/audit"
	"gamed/internal/envelope"
	"gamed/internal/shard"
)

// CountTopic records, for the next SumSockets, that a connection gets the room with this audit.TopicHash.
func (g *Gateway) CountTopic(conn, topicHash uint64) {
	if sock := g.findSocket(conn); sock != nil {
		sock.countedTopics.Add(topicHash)
	}
}

// SumSockets adds each socket that has got WELCOME to the sum of its player's partition.
func (g *Gateway) SumSockets(sums *audit.Sums) {
	for sock := range g.allSockets {
		hash := audit.SocketHash(sock.id, sock.countedTopics.Swap(0))
		sock.mu.Lock()
		if sock.isWelcomed() {
			sock.sample.Observe(hash)
			sums.Add(audit.Players, sock.partition, hash)
		}
		sock.mu.Unlock()
	}
}

// ReportSockets tells the players of some partitions that their sockets are open and, if withTopics is set, which rooms these get.
func (g *Gateway) ReportSockets(partitions shard.PartitionSet, withTopics bool) {
	for sock := range g.allSockets {
		sock.mu.Lock()
		if partitions.Has(sock.partition) && sock.isWelcomed() {
			e := g.newSeen(sock, envelope.FlagAudit)
			if withTopics {
				e.Ref = sock.sample.Stable()
			}
			_ = g.router.RouteToPartition(&e, sock.partition) // a later audit is the retry
		}
		sock.mu.Unlock()
	}
}
