package room

import (
	"time"

	"gamed/internal/entity"
	"gamed/internal/entity/membership"
	"gamed/internal/envelope"
	"gamed/internal/part"
)

// sharedTable is the table whose only entry is the value of part.Context.Share.
const sharedTable = ".shared"

// sharing remembers which nodes were sent the room's shared value.
type sharing struct {
	nodes map[envelope.NodeID]bool
	again time.Time // when to send it again; zero: there is no value, or there are no members
}

func (h *Entity) share(now time.Time, value part.Payload) {
	h.entries.Put(sharedTable, part.Entry{Value: entity.Plain(value).Clone()})
	h.entries.Commit(&h.local.Change)
	h.shareWithAll(now)
}

// shareWithAll sends the shared value to the owners of all members. The room repeats that, which replaces a lost message and tells the
// nodes that the value is still needed.
func (h *Entity) shareWithAll(now time.Time) {
	h.sharing = sharing{}
	if h.entries.Len(sharedTable) == 0 {
		return
	}
	for part := range h.members.parts {
		h.shareWith(now, part)
	}
}

// shareWith sends the shared value to the owner of a partition, unless that node has it.
func (h *Entity) shareWith(now time.Time, part uint16) {
	node, isOwned := h.deps.Replica.Router.Table().OwnerOf(part)
	value, ok := h.entries.Get(sharedTable, "")
	if !ok || !isOwned || h.sharing.nodes[node] {
		return
	}
	if h.sharing.nodes == nil {
		h.sharing = sharing{map[envelope.NodeID]bool{}, now.Add(membership.ShareEvery)}
	}
	h.sharing.nodes[node] = true
	h.Outbox.ToNode(node, envelope.Pack("", &membership.Share{Topic: h.topic, Term: h.term(), Value: value.Value}))
}
