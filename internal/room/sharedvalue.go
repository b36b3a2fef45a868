package room

import (
	"time"

	"gamed/internal/entity"
	"gamed/internal/entity/membership"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/retry"
)

// sharedTable is the table whose only entry is the value of part.Context.Share.
const sharedTable = ".shared"

// sharedValueRecipients remembers which nodes were sent the room's shared value.
type sharedValueRecipients struct {
	nodes  map[envelope.NodeID]bool
	resend retry.Timer // when to send it again; stopped: there is no value, or there are no members
}

func (r *Entity) setSharedValue(now time.Time, value part.Payload) {
	r.entries.Put(sharedTable, part.Entry{Value: entity.ToMsgpack(value).Clone()})
	r.entries.Commit(&r.local.Change)
	r.sendSharedValueToAll(now)
}

// sendSharedValueToAll sends the shared value to the owners of all members. The room repeats that, which replaces a lost message and tells
// the nodes that the value is still needed.
func (r *Entity) sendSharedValueToAll(now time.Time) {
	r.sharedWith = sharedValueRecipients{}
	if r.entries.Len(sharedTable) == 0 {
		return
	}
	for partition := range r.members.countByPartition.Keys() {
		r.sendSharedValueToPartitionOwner(now, partition)
	}
}

// sendSharedValueToPartitionOwner sends the shared value to the owner of a partition, unless that node has it.
func (r *Entity) sendSharedValueToPartitionOwner(now time.Time, partition uint16) {
	node, isOwned := r.deps.Replica.Router.Table().OwnerOf(partition)
	value, ok := r.entries.Get(sharedTable, "")
	if !ok || !isOwned || r.sharedWith.nodes[node] {
		return
	}
	if r.sharedWith.nodes == nil {
		r.sharedWith.nodes = map[envelope.NodeID]bool{}
		r.sharedWith.resend.Set(now.Add(membership.ShareEvery))
	}
	r.sharedWith.nodes[node] = true
	share := membership.Share{Topic: r.topic, Room: r.incarnation.current, Term: r.ownerTerm(), Value: value.Value}
	r.Outbox.ToNode(node, envelope.Pack("", &share))
}
