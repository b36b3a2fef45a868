package room

import (
	"slices"

	"gamed/internal/envelope"
)

// lostSockets identifies the sockets that were lost with their gateways, while the play clock waits for their members. The members'
// records on the copies still name these sockets. If a gateway returns as the same process, the room's next owner could not tell otherwise.
type lostSockets []socketRange

// socketRange is the sockets of a gateway up to a number. A gateway numbers its sockets in ascending order.
type socketRange struct {
	Gateway envelope.NodeID `msgpack:"gateway"`
	UpTo    uint64          `msgpack:"up_to"`
}

func (l *lostSockets) add(gateway envelope.NodeID, conn uint64) {
	if i := slices.IndexFunc(*l, func(s socketRange) bool { return s.Gateway == gateway }); i >= 0 {
		(*l)[i].UpTo = max((*l)[i].UpTo, conn)
	} else {
		*l = append(*l, socketRange{gateway, conn})
	}
}

func (l *lostSockets) has(gateway envelope.NodeID, conn uint64) bool {
	return slices.ContainsFunc(*l, func(s socketRange) bool { return s.Gateway == gateway && conn <= s.UpTo })
}

func (l *lostSockets) encode() (items []byte) {
	for _, s := range *l {
		items = envelope.AppendItem(items, &s)
	}
	return items
}
