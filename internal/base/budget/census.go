package budget

import (
	"cmp"
	"maps"
	"math"
	"net/netip"
	"slices"

	"gamed/internal/base/limit"
	"gamed/internal/base/sched"
)

// Census attributes one node's memory to players and addresses. All sizes are estimates in bytes. The zero value is empty. It belongs to
// one goroutine.
type Census struct {
	players   int64
	total     int64
	byAddress map[netip.Addr]int64
	inRooms   map[string]int64 // by player
}

// AddPlayer counts a player with all that it holds, in rooms too. address is not valid if it is unknown.
func (c *Census) AddPlayer(address netip.Addr, bytes int) {
	c.players++
	c.AddSocket(address, bytes)
}

// AddSocket counts the buffers of a socket.
func (c *Census) AddSocket(address netip.Addr, bytes int) {
	c.total += int64(bytes)
	if address.IsValid() {
		c.byAddress = addTo(c.byAddress, limit.AddrKey(address), int64(bytes))
	}
}

// AddRoomShare counts the bytes that a room holds for a player. The player's owner learns the total over all rooms, and attributes it to
// the player's address in its next census.
func (c *Census) AddRoomShare(player string, bytes int) {
	c.inRooms = addTo(c.inRooms, player, int64(bytes))
}

// Merge adds another census.
func (c *Census) Merge(other *Census) {
	c.players += other.players
	c.total += other.total
	for address, bytes := range sched.Range(other.byAddress) {
		c.byAddress = addTo(c.byAddress, address, bytes)
	}
	for player, bytes := range sched.Range(other.inRooms) {
		c.inRooms = addTo(c.inRooms, player, bytes)
	}
}

func addTo[K comparable](sums map[K]int64, key K, bytes int64) map[K]int64 {
	if sums == nil {
		sums = map[K]int64{}
	}
	sums[key] += bytes
	return sums
}

// Usage is how much memory a node may use and does use, in bytes. A Limit of 0 means unlimited.
type Usage struct{ Limit, Used uint64 }

// Report is what a node tells the others about its last census.
type Report struct {
	Players, Total int64 // Total is in bytes
	Addresses      []Consumer
	InRooms        []Consumer // players
}

// Consumer is a player or an address, with the bytes that it holds.
type Consumer struct {
	Name  string
	Bytes int64
}

// A report has only the largest consumers.
const (
	maxReportedAddresses = 32
	maxReportedPlayers   = 2048
	minReportedBytes     = 2 << 10
)

func (u Usage) level() Level {
	level := Full
	for level > Ample && (u.Limit == 0 || u.Used < u.Limit/100*levelPercents[level]) {
		level--
	}
	return level
}

// headroom returns how many bytes large changes may still take.
func (u Usage) headroom() int64 {
	if u.Limit == 0 {
		return math.MaxInt64
	}
	return int64(u.Limit/100*growthPercent) - int64(u.Used) //nolint:gosec // no machine has 2⁶³ bytes
}

func largestConsumers[K comparable](sums map[K]int64, n int, nameOf func(K) string) (list []Consumer) {
	keys := slices.DeleteFunc(slices.Collect(sched.Keys(sums)), func(key K) bool { return sums[key] < minReportedBytes })
	slices.SortFunc(keys, func(a, b K) int { return cmp.Compare(sums[b], sums[a]) })
	for _, key := range keys[:min(len(keys), n)] {
		list = append(list, Consumer{Name: nameOf(key), Bytes: sums[key]})
	}
	return list
}

// SetCensus records the newest census of this node, and ranks the consumers of the cluster anew. It returns the report for the other nodes.
func (b *Budget) SetCensus(c *Census) Report {
	own := Report{Players: c.players, Total: c.total, Addresses: largestConsumers(c.byAddress, maxReportedAddresses, netip.Addr.String),
		InRooms: largestConsumers(c.inRooms, maxReportedPlayers, func(player string) string { return player })}

	b.mu.Lock()
	nodes := append(slices.Collect(sched.Values(b.peers)), nodeState{Usage: b.own, Report: own})
	b.mu.Unlock()

	b.ranking.Store(rankConsumers(nodes, b.smallestLimit.Load()))
	return own
}

// nodeState is a node's latest report. It stays valid until the node leaves: a node that is too busy to report is probably still under
// pressure.
type nodeState struct {
	Usage
	Report
}

// SetPeerReport records the report of another node, and retains its lists.
func (b *Budget) SetPeerReport(node string, r Report) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.peers[node] = nodeState{Usage: b.peers[node].Usage, Report: r}
}

// SetPeerUsage records the memory usage of another node.
func (b *Budget) SetPeerUsage(node string, u Usage) {
	b.mu.Lock()
	defer b.mu.Unlock()

	b.peers[node] = nodeState{Usage: u, Report: b.peers[node].Report}
	b.updateClusterLevel()
	if least := b.leastPeerHeadroom(); u.headroom() == least { // refill the headroom only when the tightest peer is measured again
		b.peerHeadroom.Store(least / 2)
	}
}

// leastPeerHeadroom returns the smallest headroom of any peer. The caller holds the lock.
func (b *Budget) leastPeerHeadroom() int64 {
	least := int64(math.MaxInt64)
	for _, peer := range sched.Range(b.peers) {
		least = min(least, peer.headroom())
	}
	return least
}

// ForgetPeers forgets the nodes for which isGone returns true.
func (b *Budget) ForgetPeers(isGone func(node string) bool) {
	b.mu.Lock()
	defer b.mu.Unlock()

	before := len(b.peers)
	maps.DeleteFunc(b.peers, func(node string, _ nodeState) bool { return isGone(node) })
	if len(b.peers) < before {
		b.updateClusterLevel()
		b.peerHeadroom.Store(b.leastPeerHeadroom() / 2)
	}
}

// ranking is the sum of the reports of all nodes. It is immutable.
type ranking struct {
	average        int64                // bytes per player
	largeAddresses map[netip.Addr]int64 // those that may be rejected
	inRooms        map[string]int64
}

// An address is large if its players hold an eighth of the memory counted on all nodes, and a 32nd of the smallest memory limit of any
// node. Without the second condition, a school class behind one address would be rejected on a node whose memory is used up by something
// else.
const (
	largeAddressOfTotal = 8
	largeAddressOfLimit = 32
)

func rankConsumers(reports []nodeState, smallestLimit uint64) *ranking {
	r := &ranking{}
	var players, total int64
	for i := range reports {
		report := &reports[i]
		players += report.Players
		total += report.Total

		for _, c := range report.InRooms {
			r.inRooms = addTo(r.inRooms, c.Name, c.Bytes)
		}
		for _, c := range report.Addresses {
			if address, err := netip.ParseAddr(c.Name); err == nil {
				r.largeAddresses = addTo(r.largeAddresses, address, c.Bytes)
			}
		}
	}

	r.average = total / max(players, 1)
	least := max(total/largeAddressOfTotal, int64(smallestLimit/largeAddressOfLimit)) //nolint:gosec // no machine has 2⁶³ bytes
	maps.DeleteFunc(r.largeAddresses, func(_ netip.Addr, bytes int64) bool { return bytes < least })
	return r
}

// Sizes of players, in bytes. A player in a show holds about 7 KiB.
const (
	// Allowance is what a player may hold even if its address is among the largest consumers. So an audience can keep playing although it
	// shares an address with an attacker.
	Allowance        = 16 << 10
	largePlayer      = 256 << 10
	largeOverAverage = 8 // times the average
)

// BytesInRooms returns what the rooms of all nodes hold for a player, by the last census.
func (b *Budget) BytesInRooms(player string) int { return int(b.ranking.Load().inRooms[player]) }

// IsLargeAddress reports whether an address is one of the largest consumers, by the last census.
func (b *Budget) IsLargeAddress(address netip.Addr) bool {
	return b.ranking.Load().largeAddresses[limit.AddrKey(address)] > 0
}

// RefusesAddress reports whether an address may get no more memory at all, not even for a new session.
func (b *Budget) RefusesAddress(address netip.Addr) bool {
	return b.Level() >= Critical && b.IsLargeAddress(address)
}

// Refuses reports whether a player from this address, who holds this many bytes, may not grow.
func (b *Budget) Refuses(address netip.Addr, bytes int) bool {
	if !b.IsRefusing() {
		return false
	}

	level := b.Level()
	average := int(b.ranking.Load().average)
	switch {
	case level == Full || b.RefusesAddress(address):
		return true
	case level == Shedding || b.IsLargeAddress(address):
		return bytes >= Allowance
	case level == Critical:
		return bytes >= max(2*Allowance, average)
	}
	return bytes >= max(largePlayer, largeOverAverage*average)
}

// LargestAddress returns the large address that holds most. Its name is "" if no address is large.
func (b *Budget) LargestAddress() (largest Consumer) {
	for address, bytes := range sched.Range(b.ranking.Load().largeAddresses) {
		if bytes > largest.Bytes {
			largest = Consumer{Name: address.String(), Bytes: bytes}
		}
	}
	return largest
}
