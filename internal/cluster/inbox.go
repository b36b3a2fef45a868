package cluster

import (
	"cmp"
	"sync"

	"gamed/internal/cluster/consensus"
	"gamed/internal/shard"
	"gamed/internal/wait"
)

// inbox collects what other goroutines report to the loop. It keeps only the latest report of each kind for each node. So a report never
// blocks. Only messages between the machines queue up, and those may be lost.
type inbox struct {
	wake chan struct{} // capacity 1

	mu sync.Mutex // guards what follows
	in letters
}

// letters are the reports that the loop handles in one turn.
type letters struct {
	gossip   map[string]gossiped // by gossip name
	links    map[shard.NodeID]linked
	reports  map[shard.NodeID]consensus.Heard
	events   []consensus.Event // for the machine, in order
	messages int               // how many of them came from other nodes
	refusals map[refusal]bool
	twins    map[shard.NodeID]bool // nodes with this node's name; true: it answered
	overflow int                   // number of reports that were dropped because there were too many nodes
}

// gossiped is memberlist's latest report about a node.
type gossiped struct {
	meta  meta
	addr  string // address of its gossip
	alive bool
}

// linked is the mesh's latest report about a link.
type linked struct {
	up   bool
	via  string // the third node, if it came up over a detour
	down string // why it went down since the last turn; "" if it did not

	last consensus.Heard // the report that was waiting when it went down; zero: none
}

// refusal is a hello that was refused.
type refusal struct {
	peer   shard.NodeID
	byPeer bool
	reason string
}

// maxKnown is the largest number of nodes that are known at the same time, including dead ones.
const maxKnown = 8 * consensus.MaxMembers

func newInbox() *inbox { return &inbox{wake: make(chan struct{}, 1)} }

func (i *inbox) put(f func(*letters)) {
	i.mu.Lock()
	f(&i.in)
	i.mu.Unlock()
	wait.Offer(i.wake)
}

func (i *inbox) take() letters {
	i.mu.Lock()
	defer i.mu.Unlock()
	in := i.in
	i.in = letters{}
	return in
}

// keep puts v into one of the inbox's maps, unless the map is full.
func keep[K comparable, V any](in *letters, m *map[K]V, k K, v V) {
	if *m == nil {
		*m = map[K]V{}
	}
	if _, ok := (*m)[k]; !ok && len(*m) >= maxKnown {
		in.overflow++
		return
	}
	(*m)[k] = v
}

func (i *inbox) link(id shard.NodeID, up bool, why string) {
	i.put(func(in *letters) {
		l := in.links[id]
		l.up = up
		if up {
			l.via = why
		} else {
			l.down = why
			if in.reports[id].Report != nil {
				l.last = in.reports[id]
			}
			delete(in.reports, id) // the report came over the link that has ended
		}
		keep(in, &in.links, id, l)
	})
}

// report keeps a node's latest report. If that is not an answer to a heartbeat but the one before was, it inherits the time when that
// heartbeat was sent. That is safe, because the later report was also made after that heartbeat.
func (i *inbox) report(from shard.NodeID, r consensus.Heard) {
	i.put(func(in *letters) {
		r.Sent = cmp.Or(r.Sent, in.reports[from].Sent)
		keep(in, &in.reports, from, r)
	})
}

// maxMessages bounds the messages of other machines that wait. Raft repeats those that are dropped.
const maxMessages = 512

func (i *inbox) message(m consensus.Received) {
	i.put(func(in *letters) {
		in.messages++
		if in.messages > maxMessages {
			in.overflow++
			return
		}
		in.events = append(in.events, m)
	})
}
