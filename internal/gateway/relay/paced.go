package relay

import (
	"maps"
	"slices"
)

// pacedMembers are the members of a topic, by name, who have got a part of a large view. The room sends the next part when a receipt does
// not list them as behind.
type pacedMembers map[string]*subscriber

// add is called before a part is written. Interleave keeps the backlog out of the kernel, where it would delay heartbeats and other topics,
// and where no deadline would apply to it.
func (p *pacedMembers) add(sub *subscriber) {
	if *p == nil {
		*p = pacedMembers{}
	}
	(*p)[sub.name] = sub
	sub.sink.Interleave()
}

// listBehind returns the members who have no room for the next part, and forgets the others.
func (p *pacedMembers) listBehind(topic string) []string {
	maps.DeleteFunc(*p, func(_ string, sub *subscriber) bool { return sub.held == nil && !sub.sink.IsBehind(topic) })
	return slices.Sorted(maps.Keys(*p))
}
