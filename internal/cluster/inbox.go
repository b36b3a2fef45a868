package cluster

import (
	"cmp"
	"sync"

	"gamed/internal/base/wait"
	"gamed/internal/cluster/consensus"
	"gamed/internal/shard"
)

// inbox collects what other goroutines report to the event loop. It keeps only the latest report of each kind for each node. So a report
// never blocks. Only consensus messages between nodes queue up, and those may be lost.
type inbox struct {
	wake chan struct{} // capacity 1

	mu      sync.Mutex // guards what follows
	pending inboxBatch
}

// inboxBatch holds the reports that the loop handles in one iteration.
type inboxBatch struct {
	gossip          map[string]gossipEvent // by gossip name
	links           map[shard.NodeID]linkEvent
	reports         map[shard.NodeID]consensus.ReportReceived
	events          []consensus.Event // for the consensus machine, in order
	messages        int               // how many of them came from other nodes
	strangers       map[shard.NodeID]nodeMeta
	refusals        map[refusal]bool
	duplicateChecks map[shard.NodeID]bool // nodes with this node's name; true: it responded
	overflow        int                   // number of reports that were dropped because there were too many nodes
}

// gossipEvent is memberlist's latest report about a node.
type gossipEvent struct {
	meta    nodeMeta
	addr    string // address of its gossip
	isAlive bool
}

// linkEvent is the mesh's latest report about a link.
type linkEvent struct {
	isUp       bool
	via        string // the relaying node, if the link is not direct
	downReason string // why it went down since the last batch; "" if it did not

	lastReport consensus.ReportReceived // the report that was waiting when it went down; zero: none
}

// refusal describes a rejected handshake.
type refusal struct {
	peer   shard.NodeID
	byPeer bool
	reason string
}

// maxKnownNodes is the largest number of nodes that are known at the same time, including dead ones.
const maxKnownNodes = 8 * consensus.MaxMembers

func newInbox() *inbox { return &inbox{wake: make(chan struct{}, 1)} }

func (i *inbox) updateAndWake(f func(*inboxBatch)) {
	i.mu.Lock()
	f(&i.pending)
	i.mu.Unlock()
	wait.TrySignal(i.wake)
}

func (i *inbox) takeBatch() inboxBatch {
	i.mu.Lock()
	defer i.mu.Unlock()
	in := i.pending
	i.pending = inboxBatch{}
	return in
}

// putBounded puts v into one of the inbox's maps, unless the map is full.
func putBounded[K comparable, V any](in *inboxBatch, m *map[K]V, k K, v V) {
	if *m == nil {
		*m = map[K]V{}
	}
	if _, ok := (*m)[k]; !ok && len(*m) >= maxKnownNodes {
		in.overflow++
		return
	}
	(*m)[k] = v
}

func (i *inbox) putLinkEvent(id shard.NodeID, isUp bool, viaOrReason string) {
	i.updateAndWake(func(in *inboxBatch) {
		l := in.links[id]
		l.isUp = isUp
		if isUp {
			l.via = viaOrReason
		} else {
			l.downReason = viaOrReason
			if in.reports[id].Report != nil {
				l.lastReport = in.reports[id]
			}
			delete(in.reports, id) // the report came over the link that has closed
		}
		putBounded(in, &in.links, id, l)
	})
}

// putReport stores a node's latest report. If the report that it replaces acknowledged a heartbeat and the new one does not, the new one
// inherits HeartbeatSentAt. That is safe, because the later report was also made after that heartbeat.
func (i *inbox) putReport(from shard.NodeID, r consensus.ReportReceived) {
	i.updateAndWake(func(in *inboxBatch) {
		r.HeartbeatSentAt = cmp.Or(r.HeartbeatSentAt, in.reports[from].HeartbeatSentAt)
		putBounded(in, &in.reports, from, r)
	})
}

// maxMessages limits the queue of consensus messages from peers. Raft retransmits those that are dropped.
const maxMessages = 512

func (i *inbox) putMessage(m consensus.MessageReceived) {
	i.updateAndWake(func(in *inboxBatch) {
		in.messages++
		if in.messages > maxMessages {
			in.overflow++
			return
		}
		in.events = append(in.events, m)
	})
}
