// Package health detects gray failures: a node that is much slower than the others (rule 10 of docs/how-it-works/architecture.md). Every
// change waits for all holders, so such a node is worse than a dead one.
//
// Each node runs a [Prober], which times probes to a few peers. Its observations travel with the heartbeats. Raft's leader gives them to a
// [Detector], which marks members as unhealthy in the next table.
//
// Both are pure state machines: they have no clock, do no I/O, and are not safe for concurrent use. Times are monotonic.
package health

import (
	"slices"
	"time"

	"gamed/internal/shard"
)

const (
	// Window is the time that an Observation covers.
	Window = windowSeconds * time.Second
	// SlowLatency is the latency up to which a peer is never slow.
	SlowLatency = 250 * time.Millisecond

	windowSeconds = 10
	slowFactor    = 4 // a slow peer's latency is more than this multiple of the others' median
	probeInterval = 200 * time.Millisecond
	maxPending    = int(Window / probeInterval) // probes without a reply, for each peer
	neighbours    = 2                           // peers that a node probes on each side of itself
)

// Observation describes a peer that was slow for a part of the last Window.
type Observation struct {
	Member      shard.MemberID `msgpack:"member"`
	SlowSeconds int            `msgpack:"slow_seconds"`
	Latency     time.Duration  `msgpack:"latency"`  // the highest in the last slow second
	Baseline    time.Duration  `msgpack:"baseline"` // of the observer's other peers in that second
}

// Target is a peer to probe.
type Target struct {
	Member shard.MemberID
	Node   shard.NodeID
	Link   uint64 // the number of the link to it; 0: there is none
}

// Targets returns the peers that a node probes, without their links. They are its neighbours in the ring of the members that are up, and
// the silent members between those. So up to five nodes all probe each other.
func Targets(members []shard.Member, self shard.NodeID) (targets []Target) {
	at := slices.IndexFunc(members, func(m shard.Member) bool { return m.Node == self })
	if at < 0 {
		return nil
	}

	for _, step := range []int{1, len(members) - 1} {
		found := 0
		for i := (at + step) % len(members); i != at && found < neighbours; i = (i + step) % len(members) {
			if target := (Target{Member: members[i].ID, Node: members[i].Node}); !slices.Contains(targets, target) {
				targets = append(targets, target)
			}
			if members[i].Presence == shard.Up {
				found++
			}
		}
	}
	return targets
}

// Probe is a request that the caller of Tick must send. It may be lost.
type Probe struct {
	To      shard.NodeID
	SentAt  time.Duration // identifies the probe in its reply
	IsLarge bool          // it must fill several packets. Only one probe a second does, to save traffic
}

// Prober compares the latencies of a node's peers, second by second. The zero value is ready to use.
type Prober struct {
	peers    []*peer
	probedAt time.Duration
}

type peer struct {
	Target
	pending []time.Duration     // when the probes without a reply were sent, the oldest first
	worst   time.Duration       // the highest latency in the current second
	history [windowSeconds]bool // true: it was slow in that second. The newest comes last

	latency, baseline time.Duration // of the last slow second
}

// Tick returns the probes that are due. Call it at least five times a second. ownLatency is that of this node's store: it is the baseline
// if only one peer is linked.
func (p *Prober) Tick(now time.Duration, targets []Target, ownLatency time.Duration) (probes []Probe) {
	if now/probeInterval == p.probedAt/probeInterval {
		return nil
	}

	isNewSecond := now/time.Second != p.probedAt/time.Second
	p.probedAt = now
	p.setTargets(targets)

	// Time without a link does not count. Otherwise a node would be unhealthy after each network partition.
	linked := slices.DeleteFunc(slices.Clone(p.peers), func(peer *peer) bool { return peer.Link == 0 })
	if isNewSecond {
		closeSecond(now, linked, ownLatency)
	}

	for _, peer := range linked {
		peer.pending = append(peer.pending[max(0, len(peer.pending)-maxPending):], now)
		probes = append(probes, Probe{To: peer.Node, SentAt: now, IsLarge: isNewSecond})
	}
	return probes
}

func (p *Prober) find(node shard.NodeID) *peer {
	if i := slices.IndexFunc(p.peers, func(peer *peer) bool { return peer.Node == node }); i >= 0 {
		return p.peers[i]
	}
	return nil
}

func (p *Prober) setTargets(targets []Target) {
	peers := make([]*peer, len(targets))
	for i, target := range targets {
		known := p.find(target.Node)
		if known == nil {
			known = &peer{}
		}
		if known.Link != target.Link {
			known.pending = nil
		}
		known.Target = target
		peers[i] = known
	}
	p.peers = peers
}

// closeSecond records which peers were slow in the second that ends now.
func closeSecond(now time.Duration, peers []*peer, ownLatency time.Duration) {
	latencies := make([]time.Duration, len(peers))
	for i, peer := range peers {
		latencies[i] = peer.worst
		if len(peer.pending) > 0 {
			latencies[i] = max(peer.worst, now-peer.pending[0])
		}
		peer.worst = 0
	}

	for i, peer := range peers {
		baseline := ownLatency
		if others := slices.Concat(latencies[:i], latencies[i+1:]); len(others) > 0 {
			slices.Sort(others)
			baseline = others[len(others)/2]
		}

		isSlow := latencies[i] > max(SlowLatency, slowFactor*baseline)
		copy(peer.history[:], peer.history[1:])
		peer.history[windowSeconds-1] = isSlow
		if isSlow {
			peer.latency = latencies[i]
			peer.baseline = baseline
		}
	}
}

// HandleReply records the reply to a probe. storeLatency is the time that the peer's store needs for a small write.
func (p *Prober) HandleReply(now time.Duration, from shard.NodeID, sentAt, storeLatency time.Duration) {
	peer := p.find(from)
	if peer == nil {
		return
	}
	if i := slices.Index(peer.pending, sentAt); i >= 0 {
		peer.worst = max(peer.worst, now-sentAt+storeLatency)
		peer.pending = peer.pending[i+1:] // earlier probes have met a full queue or a busy worker
	}
}

// Observations returns the peers that were slow in the last Window for which they had a link.
func (p *Prober) Observations() (list []Observation) {
	for _, peer := range p.peers {
		o := Observation{Member: peer.Member, Latency: peer.latency, Baseline: peer.baseline}
		for _, wasSlow := range peer.history {
			if wasSlow {
				o.SlowSeconds++
			}
		}
		if o.SlowSeconds > 0 && len(list) < maxObservations {
			list = append(list, o)
		}
	}
	return list
}

// maxObservations bounds the size of a heartbeat.
const maxObservations = 8
