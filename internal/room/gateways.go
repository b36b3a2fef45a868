package room

import (
	"slices"

	"gamed/internal/envelope"
)

// gatewayList holds the nodes that have members' sockets, with the number of those sockets. It is a slice because most rooms have one or
// two such nodes, for which a map would take ten times the memory.
type gatewayList []gatewaySockets

type gatewaySockets struct {
	node  envelope.NodeID
	count int // at least 1
}

func (l gatewayList) indexOf(node envelope.NodeID) int {
	return slices.IndexFunc(l, func(g gatewaySockets) bool { return g.node == node })
}

func (l gatewayList) has(node envelope.NodeID) bool { return l.indexOf(node) >= 0 }

func (l *gatewayList) addSocket(node envelope.NodeID) {
	if i := l.indexOf(node); i >= 0 {
		(*l)[i].count++
		return
	}
	*l = append(*l, gatewaySockets{node: node, count: 1})
}

// removeSocket undoes addSocket.
func (l *gatewayList) removeSocket(node envelope.NodeID) {
	if i := l.indexOf(node); i >= 0 && (*l)[i].count > 1 {
		(*l)[i].count--
		return
	}
	l.removeNode(node)
}

// removeNode removes a node with all its sockets. It replaces the slice, so it may be called in a loop over the list.
func (l *gatewayList) removeNode(node envelope.NodeID) {
	if i := l.indexOf(node); i >= 0 {
		*l = slices.Concat((*l)[:i], (*l)[i+1:])
	}
}
