package budget

import (
	"cmp"
	"maps"
	"math"
	"net/netip"
	"slices"

	"gamed/internal/base/sched"
)

// Census attributes one node's memory to players and addresses. All sizes are estimates in bytes. The zero value is empty. It belongs to
// one goroutine.
type Census struct {
	players   int64
	total     int64
	byNetwork map[netip.Prefix]holding
	inRooms   map[string]int64 // by player
	orphaned  map[string]int64 // by player
}

// AddPlayer counts a player with all that it holds, in rooms too. address is not valid if it is unknown.
func (c *Census) AddPlayer(address netip.Addr, bytes int) {
	c.players++
	c.AddToAddress(address, bytes)
}

// AddSession is AddPlayer for a player with a session, which may grow to the Allowance whatever the budget decides.
func (c *Census) AddSession(address netip.Addr, bytes int) {
	c.players++
	c.add(address, holding{bytes: int64(bytes), unspent: int64(max(Allowance-bytes, 0))})
}

// AddToAddress counts bytes that are part of no player's size, such as the buffers of a socket.
func (c *Census) AddToAddress(address netip.Addr, bytes int) {
	c.add(address, holding{bytes: int64(bytes)})
}

func (c *Census) add(address netip.Addr, h holding) {
	c.total += h.bytes
	for _, network := range networksOf(address) {
		if network.IsValid() {
			c.byNetwork = addHolding(c.byNetwork, network, h)
		}
	}
}

// AddRoomShare counts the bytes that a room holds for a player. The player's owner learns the total over all rooms, and attributes it to
// the player's address in its next census.
func (c *Census) AddRoomShare(player string, bytes int) {
	c.inRooms = addTo(c.inRooms, player, int64(bytes))
}

// AddOrphanedShare is AddRoomShare for bytes that the player has not written, but keeps in memory, for example as a member. They count
// only for its address. Otherwise anybody could fill Ann's room, and get her calls rejected.
func (c *Census) AddOrphanedShare(player string, bytes int) {
	c.orphaned = addTo(c.orphaned, player, int64(bytes))
}

// Merge adds another census.
func (c *Census) Merge(other *Census) {
	c.players += other.players
	c.total += other.total
	for network, h := range sched.Range(other.byNetwork) {
		c.byNetwork = addHolding(c.byNetwork, network, h)
	}
	for player, bytes := range sched.Range(other.inRooms) {
		c.inRooms = addTo(c.inRooms, player, bytes)
	}
	for player, bytes := range sched.Range(other.orphaned) {
		c.orphaned = addTo(c.orphaned, player, bytes)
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
	Players, Total int64      // Total is in bytes
	Addresses      []Consumer // IPv4 addresses, and the first addresses of IPv6 /64 networks
	Sites          []Consumer // IPv6 /56 networks, with their prefix length
	InRooms        []Consumer // players
	Orphaned       []Consumer // players, see Census.AddOrphanedShare
}

// Consumer is a player, an address or a site, with the bytes that it holds.
type Consumer struct {
	Name    string
	Bytes   int64
	Unspent int64 `msgpack:"Unspent,omitempty"` // bytes that its sessions may add before each has its Allowance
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
func (u Usage) headroom() int64 { return u.roomBelow(growthPercent) }

// roomBelow returns how many bytes are left below a percentage of the limit.
func (u Usage) roomBelow(percent uint64) int64 {
	if u.Limit == 0 {
		return math.MaxInt64
	}
	return int64(u.Limit/100*percent) - int64(u.Used) //nolint:gosec // no machine has 2⁶³ bytes
}

// largestConsumers returns the n consumers that hold most.
func largestConsumers(all []Consumer, n int) []Consumer {
	slices.SortFunc(all, func(a, b Consumer) int { return cmp.Compare(b.Bytes, a.Bytes) })
	return slices.Clone(all[:min(len(all), n)])
}

func (c *Census) report() Report {
	var addresses, sites []Consumer
	for network, h := range sched.Range(c.byNetwork) {
		switch {
		case h.bytes < minReportedBytes:
		case isSite(network):
			sites = append(sites, h.consumer(network))
		default:
			addresses = append(addresses, h.consumer(network))
		}
	}

	return Report{Players: c.players, Total: c.total, Addresses: largestConsumers(addresses, maxReportedAddresses),
		Sites: largestConsumers(sites, maxReportedAddresses), InRooms: largestPlayers(c.inRooms), Orphaned: largestPlayers(c.orphaned)}
}

func largestPlayers(bytesByPlayer map[string]int64) []Consumer {
	var players []Consumer
	for player, bytes := range sched.Range(bytesByPlayer) {
		if bytes >= minReportedBytes {
			players = append(players, Consumer{Name: player, Bytes: bytes})
		}
	}
	return largestConsumers(players, maxReportedPlayers)
}

// SetCensus records the newest census of this node, and ranks the consumers of the cluster anew. It returns the report for the other nodes.
func (b *Budget) SetCensus(c *Census) Report {
	report := c.report()
	b.mu.Lock()
	b.own.Report = report
	b.mu.Unlock()

	b.rank()
	return report
}

// rank sums the latest reports of all nodes.
func (b *Budget) rank() {
	b.mu.Lock()
	nodes := append(slices.Collect(sched.Values(b.peers)), b.own)
	b.mu.Unlock()

	b.ranking.Store(rankConsumers(nodes, b.smallestLimit.Load()))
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
	b.peers[node] = nodeState{Usage: b.peers[node].Usage, Report: r}
	b.mu.Unlock()

	if b.Level() == Ample { // otherwise this node's next census is about to rank
		b.rank()
	}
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
	average     int64                    // bytes per player
	large       map[netip.Prefix]holding // the large addresses and sites. Their unspent bytes are those on one node
	mostUnspent int64                    // of any of them
	inRooms     map[string]int64
	orphaned    map[string]int64
}

// holders is the number of nodes that have each session in memory, by default.
const holders = 3

// An address or a site is large if its players hold an eighth of the memory counted on all nodes, and a 32nd of the smallest memory limit
// of any node. Without the second condition, a school class behind one address would be rejected on a node whose memory is used up by
// something else.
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
		for _, c := range report.Orphaned {
			r.orphaned = addTo(r.orphaned, c.Name, c.Bytes)
		}
		for _, c := range slices.Concat(report.Addresses, report.Sites) {
			if network := parseNetwork(c.Name); network.IsValid() {
				onOneNode := c.Unspent * holders / int64(max(len(reports), holders))
				r.large = addHolding(r.large, network, holding{bytes: c.Bytes, unspent: onOneNode})
			}
		}
	}

	r.average = total / max(players, 1)
	least := max(total/largeAddressOfTotal, int64(smallestLimit/largeAddressOfLimit)) //nolint:gosec // no machine has 2⁶³ bytes
	maps.DeleteFunc(r.large, func(_ netip.Prefix, h holding) bool { return h.bytes < least })
	for _, h := range sched.Range(r.large) {
		r.mostUnspent = max(r.mostUnspent, h.unspent)
	}
	return r
}

// findLarge returns what an address holds if it is large, or what its site holds if that is.
func (r *ranking) findLarge(address netip.Addr) (h holding, isLarge bool) {
	networks := networksOf(address)
	if h, isLarge = r.large[networks[1]]; !isLarge {
		h, isLarge = r.large[networks[0]]
	}
	return h, isLarge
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

// OrphanedBytes returns the sum of a player's shares of Census.AddOrphanedShare on all nodes, by the last census.
func (b *Budget) OrphanedBytes(player string) int { return int(b.ranking.Load().orphaned[player]) }

// IsLargeAddress reports whether an address or its site is one of the largest consumers, by the last census.
func (b *Budget) IsLargeAddress(address netip.Addr) bool {
	_, isLarge := b.ranking.Load().findLarge(address)
	return isLarge
}

// Limits reports whether an address gets no new session, and its players have a ceiling. That is so if it is large, and the fullest node
// would reach 60 % if each of its sessions grew to the Allowance.
func (b *Budget) Limits(address netip.Addr) bool {
	if !b.IsLimiting() {
		return false
	}
	h, isLarge := b.ranking.Load().findLarge(address)
	return isLarge && b.lacksRoomFor(h.unspent)
}

// IsLimiting reports whether Limits is true for any address.
func (b *Budget) IsLimiting() bool {
	if b == nil {
		return false
	}
	r := b.ranking.Load()
	return len(r.large) > 0 && b.lacksRoomFor(r.mostUnspent)
}

func (b *Budget) lacksRoomFor(unspent int64) bool {
	return unspent >= b.addressRoom.Load() || b.wasShort.Load()
}

// Refuses reports whether a player from this address, who holds this many bytes, may not grow.
func (b *Budget) Refuses(address netip.Addr, bytes int) bool {
	// A limit that depends on the average would rise with an attack, if all its players grow alike.
	return b.IsCrowded() && bytes >= 2*Allowance || b.IsLargeConsumer(address, bytes)
}

// IsLargeConsumer reports whether a player or a socket from this address holds too many bytes for the memory pressure. Such a socket is
// closed.
func (b *Budget) IsLargeConsumer(address netip.Addr, bytes int) bool {
	if !b.IsRefusing() {
		return false
	}

	level := b.Level()
	average := int(b.ranking.Load().average)
	isLarge := b.IsLargeAddress(address)
	switch {
	case level == Full:
		return true
	case level == Shedding || isLarge:
		return bytes >= Allowance
	case level == Critical:
		return bytes >= max(2*Allowance, average)
	}
	return bytes >= max(largePlayer, largeOverAverage*average)
}

// LargestAddress returns the large address that holds most, or else the largest site. Its name is "" if neither is large.
func (b *Budget) LargestAddress() Consumer {
	var address, site Consumer
	for network, h := range sched.Range(b.ranking.Load().large) {
		largest := &address
		if isSite(network) {
			largest = &site
		}
		if h.bytes > largest.Bytes {
			*largest = h.consumer(network)
		}
	}
	return cmp.Or(address, site)
}
