package resend

import (
	"time"

	"gamed/internal/envelope"
	"gamed/internal/shard"
)

// Outbox holds a sender's messages until its state is committed.
type Outbox interface {
	// Mark returns a number that identifies all messages so far.
	Mark() uint64
	// Holds reports whether a message of a kind, up to a mark, is still held. If key is not empty, only those to that entity count.
	Holds(mark uint64, kind envelope.Kind, key string) bool
}

// Sender creates the paths of one gateway, entity or relay. The zero value is for tests without queues: its probes return at once.
type Sender struct {
	Prober *Prober
	Outbox Outbox // nil if messages leave at once
}

// Path describes the queues that a message and its reply pass.
type Path struct {
	prober *Prober
	outbox Outbox
	kind   envelope.Kind
	key    string
	node   envelope.NodeID
	via    []string
}

// ToEntity returns the path of a message to a player or room.
func (s Sender) ToEntity(kind envelope.Kind, key string) Path {
	return Path{prober: s.Prober, outbox: s.Outbox, kind: kind, key: key}
}

// ToNode returns the path of a message to a node's gateway or relays.
func (s Sender) ToNode(kind envelope.Kind, node envelope.NodeID) Path {
	return Path{prober: s.Prober, outbox: s.Outbox, kind: kind, node: node}
}

// ToAll returns the path of a batch whose receivers may be on any node. It has no route, so a new table or link makes no timer due.
func (s Sender) ToAll(kind envelope.Kind) Path { return s.ToEntity(kind, "") }

// Via returns the path of a reply that passes several entities, which resend it by themselves. Like that of ToAll, it has no route.
func (s Sender) Via(kind envelope.Kind, keys []string) Path {
	return Path{prober: s.Prober, kind: kind, via: keys}
}

// CountResend counts a resend for the metrics. [Timer.IsDue] calls it.
func (p Path) CountResend() {
	if p.prober != nil {
		p.prober.Resends.Add(p.kind)
	}
}

func (p Path) hasManyReceivers() bool { return p.key == "" && p.node.IsZero() }

// destination returns the zero node if the receiver has no owner.
func (p Path) destination() (node envelope.NodeID, term uint64) {
	if p.key == "" {
		return p.node, 0
	}
	table := p.prober.router.Table()
	partition := shard.PartitionOf(p.key)
	node, _ = table.OwnerOf(partition)
	return node, table.PartitionTerm[partition]
}

// route returns a hash of the receiver's term and link, or 0 if it cannot be reached. After a collision, the probe finds the loss.
func (p Path) route() uint32 {
	if p.prober == nil || p.hasManyReceivers() {
		return 0
	}
	node, term := p.destination()
	link := p.prober.link(node)
	if link == 0 && node != p.prober.router.Self() {
		return 0
	}
	return uint32(term<<16^link<<1) | 1
}

func (p Path) hasOtherRouteThan(old uint32) bool {
	route := p.route()
	return route != 0 && route != old
}

func (p Path) outboxMark() uint64 {
	if p.outbox == nil {
		return 0
	}
	return p.outbox.Mark()
}

func (p Path) isHeld(mark uint64) bool { return p.outbox != nil && p.outbox.Holds(mark, p.kind, p.key) }

// probe reports whether a probe with at least this number has passed the path. If not, it has one sent.
func (p Path) probe(number uint64) (roundTrip time.Duration, hasPassed bool) {
	if p.prober == nil {
		return 0, true
	}
	if !p.hasManyReceivers() {
		node, _ := p.destination()
		return p.prober.check(node, p.key, number)
	}

	hasPassed = true
	include := func(took time.Duration, ok bool) {
		roundTrip = max(roundTrip, took)
		hasPassed = hasPassed && ok
	}
	for _, key := range p.via {
		include(Path{prober: p.prober, key: key}.probe(number))
	}
	if p.via == nil {
		for _, node := range p.prober.router.Table().Nodes {
			include(p.prober.check(node, "", number))
		}
	}
	return roundTrip, hasPassed
}
