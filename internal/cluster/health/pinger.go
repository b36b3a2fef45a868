// Package health detects gray failures: a node that is much slower than the others (rule 10 of docs/how-it-works/architecture.md). Every
// change waits for all in-sync replicas, so such a node is worse than a dead one.
//
// Each node runs a [Pinger], which times pings to a few peers. Its observations travel with the heartbeats. Raft's leader gives them to a
// [Detector], which marks members as unhealthy in the next table.
//
// Both are pure state machines: they have no clock, do no I/O, and are not safe for concurrent use. Times are monotonic.
package health

import (
	"cmp"
	"math/bits"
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
	pingInterval  = 200 * time.Millisecond
	maxPending    = int(Window / pingInterval) // pings without a reply, for each peer
	neighbours    = 2                          // peers that a node pings on each side of itself

	// A ping that waits longer than maxQueueDelay shows a lack of CPU or bandwidth. An overload is remembered for longer than a Window,
	// because the busiest node is still working off its backlog when the others have finished.
	maxQueueDelay   = 100 * time.Millisecond
	overloadSeconds = 2 * windowSeconds
	roundTripAging  = 5 * time.Millisecond // added to the best round trip each second, so that it follows a longer route
)

// Observation describes a peer that was slow for a part of the last Window.
type Observation struct {
	Member      shard.MemberID `msgpack:"member"`
	SlowSeconds int            `msgpack:"slow_seconds"`
	Latency     time.Duration  `msgpack:"latency"`  // the highest in the last slow second
	Baseline    time.Duration  `msgpack:"baseline"` // the median latency of the observer's other peers in that second

	HasSlowStore bool `msgpack:"slow_store"` // for most of the Window, its store was much slower than every other that the observer knows

	Boot uint64 `msgpack:"boot,omitempty"` // of the process that was observed
}

// isAbout reports whether o describes the member's current process. Observers report its previous one until their table has the new one.
func (o Observation) isAbout(m *shard.Member) bool {
	return o.Member == m.ID && o.Boot == m.Node.Boot
}

// Target is a peer to ping.
type Target struct {
	Member shard.MemberID
	Node   shard.NodeID
	Link   uint64 // the number of the link to it; 0: there is none
}

// Targets returns the peers that a node pings, with Link unset. The members form a ring. On each side, the node pings the two nearest
// members that are up, and any members before those that are not up. So in a cluster of up to five nodes, all ping each other.
func Targets(members []shard.Member, self shard.NodeID) (targets []Target) {
	at := slices.IndexFunc(members, func(m shard.Member) bool { return m.Node == self })
	if at < 0 {
		return nil
	}

	targets = make([]Target, 0, 2*neighbours)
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

// Ping is a request that the caller of Tick must send. It may be lost.
type Ping struct {
	To      shard.NodeID
	SentAt  time.Duration // identifies the ping in its reply
	IsLarge bool          // it must fill several packets. Only one ping a second does, to save traffic
}

// Pinger compares the latencies of a node's peers, second by second. The zero value is ready to use.
type Pinger struct {
	peers     []*peer
	pingedAt  time.Duration
	congested history // the pings to most peers waited longer than maxQueueDelay
}

// history records in which of the last 64 seconds a condition was true. The lowest bit is the newest.
type history uint64

func (h *history) add(isTrue bool) {
	*h <<= 1
	if isTrue {
		*h |= 1
	}
}

// count returns in how many of the last seconds the condition was true.
func (h *history) count(seconds int) int { return bits.OnesCount64(uint64(*h) & (1<<seconds - 1)) }

type peer struct {
	Target
	pending         []time.Duration // when the pings without a reply were sent, the oldest first
	worst           time.Duration   // the highest latency in the current second
	worstRoundTrip  time.Duration   // like worst, but without the time of the peer's store
	bestRoundTrip   time.Duration   // the shortest on this link, taken as the network's own delay; 0: unknown
	storeLatency    time.Duration   // from the last reply
	slow, slowStore history

	latency, baseline time.Duration // of the last slow second
}

// Tick returns the pings that are due. Call it at least five times a second. ownLatency is that of this node's store: it is the baseline
// if only one peer is linked.
func (p *Pinger) Tick(now time.Duration, targets []Target, ownLatency time.Duration) (pings []Ping) {
	if now/pingInterval == p.pingedAt/pingInterval {
		return nil
	}

	isNewSecond := now/time.Second != p.pingedAt/time.Second
	p.pingedAt = now
	p.setTargets(targets)

	// Time without a link does not count. Otherwise a node would be unhealthy after each network partition.
	linked := slices.DeleteFunc(slices.Clone(p.peers), func(peer *peer) bool { return peer.Link == 0 })
	if isNewSecond {
		p.closeSecond(now, linked, ownLatency)
	}

	for _, peer := range linked {
		peer.pending = append(peer.pending[max(0, len(peer.pending)-maxPending):], now)
		pings = append(pings, Ping{To: peer.Node, SentAt: now, IsLarge: isNewSecond})
	}
	return pings
}

func (p *Pinger) find(node shard.NodeID) *peer {
	if i := slices.IndexFunc(p.peers, func(peer *peer) bool { return peer.Node == node }); i >= 0 {
		return p.peers[i]
	}
	return nil
}

func (p *Pinger) setTargets(targets []Target) {
	peers := make([]*peer, len(targets))
	for i, target := range targets {
		known := p.find(target.Node)
		if known == nil {
			known = &peer{}
		}
		if known.Link != target.Link {
			known.pending = nil
			known.bestRoundTrip = 0
		}
		known.Target = target
		peers[i] = known
	}
	p.peers = peers
}

// closeSecond records which peers were slow in the second that ends now.
func (p *Pinger) closeSecond(now time.Duration, peers []*peer, ownLatency time.Duration) {
	latencies := make([]time.Duration, len(peers))
	lateReplies := 0
	for i, peer := range peers {
		var unanswered time.Duration
		if len(peer.pending) > 0 {
			unanswered = now - peer.pending[0]
		}
		latencies[i] = max(peer.worst, unanswered)
		if max(peer.worstRoundTrip, unanswered)-peer.bestRoundTrip > maxQueueDelay {
			lateReplies++
		}
		peer.worstRoundTrip = 0
		if peer.bestRoundTrip > 0 {
			peer.bestRoundTrip += roundTripAging
		}
	}
	p.congested.add(lateReplies > 1 && 2*lateReplies > len(peers)) // one late peer may just be the slow one

	for i, peer := range peers {
		baseline := ownLatency
		if others := slices.Concat(latencies[:i], latencies[i+1:]); len(others) > 0 {
			slices.Sort(others)
			baseline = others[len(others)/2]
		}

		// Without this condition, one slow write of an overloaded peer would count again for each second in which it does not reply.
		hasReplied := peer.worst > 0
		peer.worst = 0
		hasSlowStore := hasReplied && isOutlier(peer.storeLatency, max(ownLatency, slowestStoreExcept(peer, peers)))
		peer.slowStore.add(hasSlowStore)

		isSlow := hasSlowStore || isOutlier(latencies[i], baseline)
		peer.slow.add(isSlow)
		if isSlow {
			peer.latency = latencies[i]
			peer.baseline = baseline
		}
	}
}

func isOutlier(latency, baseline time.Duration) bool {
	return latency > max(SlowLatency, slowFactor*baseline)
}

func slowestStoreExcept(suspect *peer, peers []*peer) (latency time.Duration) {
	for _, peer := range peers {
		if peer != suspect {
			latency = max(latency, peer.storeLatency)
		}
	}
	return latency
}

// HandleReply records the reply to a ping. storeLatency is the time that the peer's store needs for a small write.
func (p *Pinger) HandleReply(now time.Duration, from shard.NodeID, sentAt, storeLatency time.Duration) {
	peer := p.find(from)
	if peer == nil {
		return
	}
	if i := slices.Index(peer.pending, sentAt); i >= 0 {
		peer.worst = max(peer.worst, now-sentAt+storeLatency)
		peer.storeLatency = storeLatency
		roundTrip := now - sentAt
		peer.worstRoundTrip = max(peer.worstRoundTrip, roundTrip)
		peer.bestRoundTrip = min(cmp.Or(peer.bestRoundTrip, roundTrip), roundTrip)
		peer.pending = peer.pending[i+1:] // earlier pings have met a full queue or a busy worker
	}
}

// Observations returns the peers that were slow in the last Window for which they had a link.
func (p *Pinger) Observations() (list []Observation) {
	for _, peer := range p.peers {
		o := Observation{Member: peer.Member, SlowSeconds: peer.slow.count(windowSeconds), Latency: peer.latency, Baseline: peer.baseline}
		o.Boot = peer.Node.Boot
		o.HasSlowStore = peer.slowStore.count(windowSeconds)*100/windowSeconds > slowPercent
		if o.SlowSeconds > 0 && len(list) < maxObservations {
			list = append(list, o)
		}
	}
	return list
}

// IsOverloaded reports whether the pings to most peers have waited in queues, in 5 or more of the last 20 seconds. Then this node or most
// of its peers have no spare CPU or bandwidth. The network's own delay and the latency of the stores do not count.
func (p *Pinger) IsOverloaded() bool {
	return p.congested.count(overloadSeconds)*100/overloadSeconds > healthyPercent
}

// maxObservations bounds the size of a heartbeat.
const maxObservations = 8
