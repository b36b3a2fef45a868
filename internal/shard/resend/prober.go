package resend

import (
	"maps"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"gamed/internal/base/timing"
	"gamed/internal/envelope"
	"gamed/internal/shard"
)

// LossProbe passes all queues of a node, and then those of its sender. Its reply is the same message with IsReply.
type LossProbe struct {
	Number  uint64        `msgpack:"number"`
	SentAt  time.Duration `msgpack:"sent_at"` // by its sender's clock
	IsReply bool          `msgpack:"is_reply"`
	Skipped shard.Skipped `msgpack:"skipped"` // of a reply
}

// Kind implements envelope.Message.
func (*LossProbe) Kind() envelope.Kind { return envelope.LossProbe }

// Router sends probes. shard.Router implements it.
type Router interface {
	Self() envelope.NodeID
	Table() *shard.Table
	ToNode(n envelope.NodeID, e *envelope.Envelope) error
}

// minProbeInterval limits the probes to one node. A client can make a call overdue, and each probe wakes all workers.
const minProbeInterval = 50 * time.Millisecond

// Prober sends the probes of one node, and remembers the last reply of each peer. It sends only while a timer waits, so a healthy cluster
// has no probes. It is safe for concurrent use.
type Prober struct {
	// Resends counts the messages that were sent again. A batch counts once.
	Resends envelope.KindCounts

	router     Router
	link       func(envelope.NodeID) uint64
	epoch      time.Time
	lastNumber atomic.Uint64

	mu    sync.Mutex
	peers map[envelope.NodeID]*peer
	all   allNodes
}

// allNodes caches the result of probeAll.
type allNodes struct {
	passed     uint64
	validUntil time.Duration
}

type peer struct {
	sent      LossProbe
	link      uint64        // over which it was sent
	triedAt   time.Duration // of the last probe, even if it could not be sent
	returned  LossProbe
	roundTrip time.Duration
}

// NewProber creates a prober. link returns the number of the link to a node, or 0 if there is none.
func NewProber(router Router, link func(envelope.NodeID) uint64) *Prober {
	return &Prober{router: router, link: link, epoch: time.Now(), peers: map[envelope.NodeID]*peer{}}
}

func (p *Prober) nextNumber() uint64 {
	if p == nil {
		return 0
	}
	return p.lastNumber.Load() + 1
}

// check reports whether a probe with at least this number has returned from a node, and has not skipped the entity key.
func (p *Prober) check(node envelope.NodeID, key string, number uint64) (roundTrip time.Duration, hasPassed bool) {
	if node.IsZero() {
		return 0, false
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	target := p.peerOf(node)
	if target.returned.Number >= number && !target.returned.Skipped.Has(key) {
		return target.roundTrip, true
	}
	p.sendIfDue(node)
	return 0, false
}

// sendIfDue sends a node a probe, unless the last one is too recent. p.mu is held.
func (p *Prober) sendIfDue(node envelope.NodeID) *peer {
	target := p.peerOf(node)
	interval := minProbeInterval
	link := p.link(node)
	if target.sent.Number > target.returned.Number && link == target.link { // only probes repeat on time alone
		interval = timing.Resend
	}
	if now := time.Since(p.epoch); now-target.triedAt >= interval {
		target.triedAt = now
		probe := LossProbe{Number: p.lastNumber.Add(1), SentAt: now}
		if p.router.ToNode(node, envelope.Pack("", &probe)) == nil {
			target.sent = probe
			target.link = link
		}
	}
	return target
}

// probeAll returns a number such that this node, and each other to which it has a link, has returned a probe of at least that number. It
// also has further probes sent. Nodes without a link do not count: the table of a node that was left out may list a dead one for ever.
func (p *Prober) probeAll() (passed uint64) {
	if p == nil {
		return math.MaxUint64
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Since(p.epoch)
	if now < p.all.validUntil { // a hundred thousand logins may ask
		return p.all.passed
	}

	self := p.router.Self()
	passed = p.sendIfDue(self).returned.Number
	for _, node := range p.router.Table().Nodes {
		if node != self && p.link(node) != 0 {
			passed = min(passed, p.sendIfDue(node).returned.Number)
		}
	}
	p.all = allNodes{passed: passed, validUntil: now + minProbeInterval}
	return passed
}

func (p *Prober) peerOf(node envelope.NodeID) *peer {
	if p.peers[node] == nil {
		table := p.router.Table()
		maps.DeleteFunc(p.peers, func(id envelope.NodeID, _ *peer) bool { return !table.Has(id) && p.link(id) == 0 })
		p.peers[node] = &peer{triedAt: -minProbeInterval}
	}
	return p.peers[node]
}

// Returned records a reply that has passed this node's queues too. Do not call it from Router.ToNode.
func (p *Prober) Returned(from envelope.NodeID, reply *LossProbe) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if target := p.peers[from]; target != nil && target.returned.Number < reply.Number && reply.Number <= target.sent.Number {
		target.returned = *reply
		target.roundTrip = time.Since(p.epoch) - reply.SentAt
	}
}
