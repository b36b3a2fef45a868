package core

import (
	"slices"
	"sync"

	"gamed/internal/base/knob"
	"gamed/internal/base/sched"
	"gamed/internal/entity/audit"
	"gamed/internal/entity/stream"
	"gamed/internal/envelope"
	"gamed/internal/shard"
	"gamed/protocol"
)

// closedSockets holds the sockets that have closed before the current round of the audit, and that their rooms still list. Players tell
// only the rooms that watch connections.
//
// The audit would find these sockets too. But then each closed app would cost a roll call, which keeps a room of 100,000 members busy for
// tens of milliseconds. So they count as open in one round, and are reported after it. It is safe for concurrent use.
type closedSockets struct {
	mu          sync.Mutex
	byPartition map[uint16][]closedInRoom
}

type closedInRoom struct {
	topic string
	conns stream.MemberConns
}

// closedSocketsPage is the number of sockets in one message.
var closedSocketsPage = knob.New("core: page of closed sockets", 500, 1)

// take replaces the sockets of the last round, and adds the new ones to sums. It does not wait for the relays.
func (s *closedSockets) take(c *Core, sums *audit.Sums) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.byPartition = map[uint16][]closedInRoom{}

	c.Relays.TakeClosed(func(topic string, conns stream.MemberConns) {
		name, id, _ := protocol.SplitTopic(topic)
		if g := c.opt.Games[name]; g != nil && g.RoomCapabilities(id).WatchesConnections {
			return
		}

		partition, hash := partitionOfTopic(topic), audit.TopicHash(topic)
		for conn := range sched.Values(conns) {
			sums.Add(audit.Rooms, partition, audit.SocketHash(conn, hash))
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		s.byPartition[partition] = append(s.byPartition[partition], closedInRoom{topic: topic, conns: conns})
	})
}

// report tells the rooms of partitions whose owners have added up this round.
func (s *closedSockets) report(router *shard.Router, partitions shard.PartitionSet) {
	var rooms []closedInRoom
	s.mu.Lock()
	for partition := range partitions.All {
		rooms = append(rooms, s.byPartition[partition]...)
		delete(s.byPartition, partition)
	}
	s.mu.Unlock()

	for _, room := range rooms {
		for names := range slices.Chunk(slices.Collect(sched.Keys(room.conns)), max(closedSocketsPage.Clamp(len(room.conns)), 1)) {
			page := stream.SocketsClosed{Node: router.Self(), Conns: make(stream.MemberConns, len(names))}
			for _, name := range names {
				page.Conns[name] = room.conns[name]
			}
			_ = router.Route(envelope.Pack(envelope.RoomKey(room.topic), &page)) // otherwise the audit finds them
		}
	}
}
