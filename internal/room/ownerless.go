package room

import (
	"cmp"
	"time"

	"gamed/internal/shard"
)

// ownerlessPartitions tracks for how long some partitions have had no owner. The play clock and all rounds share it, so the room does not
// wait twice for the same outage.
type ownerlessPartitions struct {
	since      time.Time // zero if all partitions have an owner
	hasMembers bool      // some members of the room are in those partitions
}

// update returns the partitions without an owner, and records since when there are any.
func (o *ownerlessPartitions) update(now time.Time, table *shard.Table, members *roster) (ownerless shard.PartitionSet) {
	o.hasMembers = false
	for p := range uint16(shard.Partitions) {
		if table.Owner[p] == shard.None {
			ownerless.Add(p)
			o.hasMembers = o.hasMembers || members.countByPartition.Get(p) > 0
		}
	}

	if ownerless.Empty() {
		o.since = time.Time{}
	} else {
		o.since = cmp.Or(o.since, now)
	}
	return ownerless
}
