package relay

import (
	"slices"

	"gamed/internal/base/sched"
)

// pacedMembers are the members of a topic, by name, who have got a part of a large view. The room sends them neither the next part nor a
// delta while the receipts list them as behind.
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

// listBehind returns the members who have no room for more.
func (p *pacedMembers) listBehind(topic string) (behind []string) {
	for name, sub := range sched.Range(*p) {
		if sub.held != nil || sub.sink.IsBehind(topic) {
			behind = append(behind, name)
		}
	}
	slices.Sort(behind)
	return behind
}
