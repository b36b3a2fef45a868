package audit

import (
	"encoding/binary"

	"github.com/cespare/xxhash/v2"

	"gamed/internal/envelope"
	"gamed/internal/shard"
)

// TopicHash identifies a room. Nodes compare sums of these hashes, so this function and [SocketHash] are a wire format.
func TopicHash(topic string) uint64 { return xxhash.Sum64String(topic) }

// SocketHash identifies a socket together with the rooms whose TopicHash values add up to topics.
func SocketHash(conn, topics uint64) uint64 {
	var b [16]byte
	binary.BigEndian.PutUint64(b[:8], conn)
	binary.BigEndian.PutUint64(b[8:], topics)
	return xxhash.Sum64(b[:])
}

// Report has an owner's sums of the sockets on one gateway.
type Report struct {
	Round      uint64             `msgpack:"round"`
	Term       uint64             `msgpack:"term"` // of the owner's table
	Partitions shard.PartitionSet `msgpack:"partitions"`
	Sums       []uint64           `msgpack:"sums"` // for each of the partitions in order: of its players, then of its rooms
}

// Kind implements envelope.Message.
func (*Report) Kind() envelope.Kind { return envelope.AuditReport }

// Check asks an owner to check the sockets that the players or rooms of some partitions have on the sending gateway.
type Check struct {
	Players shard.PartitionSet `msgpack:"players"`
	Rooms   shard.PartitionSet `msgpack:"rooms"`
}

// Kind implements envelope.Message.
func (*Check) Kind() envelope.Kind { return envelope.AuditCheck }

// Of returns the partitions to check in a view.
func (c *Check) Of(view View) *shard.PartitionSet {
	if view == Players {
		return &c.Players
	}
	return &c.Rooms
}
