// Package budget decides which load to shed under memory pressure. It only decides: the node measures its usage, and the components that
// hold memory consult the budget.
//
//	b := budget.New(limit)
//	b.SetUsed(bytes)                       // ten times a second
//	peer.SetPeerUsage(name, b.Usage())     // the other nodes act too, because this node has copies of their entities
//	report := b.SetCensus(census)          // while memory fills or is tight: what each player and address holds on this node
//	peer.SetPeerReport(name, report)
//	b.Limits(address)                      // a player's entity asks before each call
//	b.Refuses(address, bytes)              // and before it grows
//
// See docs/adr/0107 and 0198.
package budget

import (
	"math"
	"sync"
	"sync/atomic"

	"gamed/internal/base/sched"
)

// Level is a node's degree of memory pressure. Each level includes the measures of those below it.
type Level uint8

// The levels. The numbers are on the wire.
const (
	Ample    Level = iota
	Tight          // idle entities are evicted
	Short          // caches are trimmed, replica catch-up is throttled, and the largest consumers may not grow
	Critical       // guests have a small quota of entries, and a start loads only what it must
	Shedding       // nobody gets a new session, and replica catch-up pauses
	Full           // nobody can log in, and nobody may grow
)

// levelPercents holds the percentage of the limit at which each level begins. Half of the memory stays free if it can, because the garbage
// collector needs room, and a failover adds up to half of what a node has.
var levelPercents = [...]uint64{Ample: 0, Tight: 50, Short: 65, Critical: 75, Shedding: 85, Full: 95}

// growthPercent is how far large changes may fill the memory. The rest is for small ones, and for what the store needs to write them.
const growthPercent = 70

// addressPercent is how far one address may fill the memory. It is below growthPercent, so that others can still load and grow.
const addressPercent = 60

// Budget is the memory budget of one node. Any goroutine may call its methods, and none of them blocks. The methods that only read accept a
// nil Budget, which never reports pressure.
type Budget struct {
	limit         uint64
	ownLevel      atomic.Uint32
	level         atomic.Uint32
	headroom      atomic.Int64  // bytes that TryGrow may still grant before the next measurement
	peerHeadroom  atomic.Int64  // the same for the peer with the least headroom
	addressRoom   atomic.Int64  // bytes that the fullest node has left below addressPercent; negative above it
	isCrowded     atomic.Bool   // a node uses growthPercent of its limit
	smallestLimit atomic.Uint64 // of any node; 0: none has one
	ranking       atomic.Pointer[ranking]
	wasShort      atomic.Bool // memory was short recently, so the largest consumers are still rejected
	refusals      atomic.Uint64
	alarms        atomic.Int64

	entries         entryCounts
	shortageEntries entryCounts // those that were made while memory was short

	mu    sync.Mutex // guards what follows
	own   nodeState
	peers map[string]nodeState // by the node's name
}

// New returns the budget of a node that may use limit bytes; 0: there is no limit. A node without a limit still sheds load when another
// node is under memory pressure.
func New(limit uint64) *Budget {
	b := &Budget{limit: limit, peers: map[string]nodeState{}}
	b.ranking.Store(&ranking{})
	b.peerHeadroom.Store(math.MaxInt64 / 2)
	b.SetUsed(0)
	return b
}

// SetUsed records the process's memory usage, in bytes.
func (b *Budget) SetUsed(used uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()

	b.own.Limit = b.limit
	b.own.Used = used
	b.ownLevel.Store(uint32(b.own.level()))
	b.updateClusterLevel()
	b.headroom.Store(b.own.headroom() / 2) // a measurement sees only what the last garbage collection has seen
}

// Usage returns the last measurement of this node.
func (b *Budget) Usage() Usage {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.own.Usage
}

// updateClusterLevel finds the node under the highest memory pressure. The caller holds the lock.
func (b *Budget) updateClusterLevel() {
	level := b.own.level()
	smallest := b.limit
	addressRoom := b.own.roomBelow(addressPercent)
	isCrowded := b.own.headroom() <= 0
	for _, peer := range sched.Range(b.peers) {
		level = max(level, peer.level())
		addressRoom = min(addressRoom, peer.roomBelow(addressPercent))
		isCrowded = isCrowded || peer.headroom() <= 0
		if smallest == 0 || peer.Limit > 0 && peer.Limit < smallest {
			smallest = peer.Limit
		}
	}

	b.smallestLimit.Store(smallest)
	b.addressRoom.Store(addressRoom)
	b.isCrowded.Store(isCrowded)
	b.level.Store(uint32(level))
}

// OwnLevel returns the level of this node.
func (b *Budget) OwnLevel() Level {
	if b == nil {
		return Ample
	}
	return Level(b.ownLevel.Load())
}

// Level returns the highest memory pressure of any node. Every node acts on it, because only the owner of an entity can free the memory
// that the entity's replicas take on other nodes.
func (b *Budget) Level() Level {
	if b == nil {
		return Ample
	}
	return Level(b.level.Load())
}

// SetWasShort records whether memory was short recently. While it is set, the largest consumers are still rejected. Otherwise they would
// immediately reload what was evicted, and the node would thrash.
func (b *Budget) SetWasShort(wasShort bool) { b.wasShort.Store(wasShort) }

// IsRefusing reports whether Refuses may return true for anybody.
func (b *Budget) IsRefusing() bool { return b != nil && (b.Level() >= Short || b.wasShort.Load()) }

// IsCrowded reports whether any node uses 70 % of its limit. Then no session keeps a long history, and no player with 32 KiB may grow.
func (b *Budget) IsCrowded() bool { return b != nil && b.isCrowded.Load() }

// LevelOf returns the level of another node.
func (b *Budget) LevelOf(node string) Level {
	if b.Level() == Ample {
		return Ample
	}

	b.mu.Lock()
	defer b.mu.Unlock()
	return b.peers[node].level()
}

// IsCounting reports whether entities have to record which player or address their memory is charged to. That is needed only if some node
// has a memory limit.
func (b *Budget) IsCounting() bool { return b != nil && b.smallestLimit.Load() > 0 }

// Share returns one nth of the limit in bytes, as the bound of a queue or cache. Without a limit it returns math.MaxInt32.
func (b *Budget) Share(n int) int {
	if b == nil || b.limit == 0 {
		return math.MaxInt32
	}
	return int(min(b.limit/uint64(n), math.MaxInt32)) //nolint:gosec // n is a small constant
}

const (
	// SmallGrowth is the growth in bytes that TryGrow always allows. A prize or an answer in a show must not wait for memory.
	SmallGrowth = 1 << 10
	// copiesOfAChange is how often a change is in memory for a moment: in the game's state, its snapshot, a link's queue and a batch for
	// the store.
	copiesOfAChange = 4
)

// TryGrow reports whether this many bytes of state may be added or loaded, whoever has asked for it. The limits per player are not enough:
// they depend on a census of the memory, which takes a moment, and some games can fill the memory faster than that.
func (b *Budget) TryGrow(bytes int) bool {
	if b == nil || bytes <= SmallGrowth {
		return true
	}

	cost := copiesOfAChange * int64(bytes)
	if !b.HasHeadroom() { // one change may overdraw the headroom, or large states would starve
		b.CountRefusal()
		return false
	}

	b.headroom.Add(-cost)
	b.peerHeadroom.Add(-cost)
	return true
}

// HasHeadroom reports whether TryGrow would allow a large change now.
func (b *Budget) HasHeadroom() bool {
	return b == nil || min(b.headroom.Load(), b.peerHeadroom.Load()) > 0
}

// Size limits for one entity's state, as fractions of the smallest node's memory limit. Replicating or persisting a whole state takes about
// eight times its size for a moment.
const (
	playerShare = 128
	roomShare   = 32
)

// MaxStateBytes returns the size beyond which clients may not make one player or one room grow.
func (b *Budget) MaxStateBytes(isRoom bool) int {
	switch {
	case !b.IsCounting():
		return math.MaxInt
	case isRoom:
		return int(min(b.smallestLimit.Load()/roomShare, math.MaxInt32))
	}
	return int(min(b.smallestLimit.Load()/playerShare, math.MaxInt32))
}

// alarmBytes is about what one alarm takes: its key, its time and its slot in a map.
const alarmBytes = 128

// The shares of the memory beyond which alarms restrict guests. No eviction frees an alarm, and a restart rebuilds it.
const (
	AlarmShare    = 8 // guests create no more rooms with a timer
	MaxAlarmShare = 4 // guests create no rooms at all, because a hook may set the timer later, and set no first timer elsewhere
)

// SetAlarms records how many evicted entities wait for a timer on this node. It does nothing for a nil Budget.
func (b *Budget) SetAlarms(count int) {
	if b != nil {
		b.alarms.Store(int64(count))
	}
}

// AlarmsExceed reports whether alarms take more than one nth of the smallest node's limit. All nodes have about equally many.
func (b *Budget) AlarmsExceed(n uint64) bool {
	return b.IsCounting() && uint64(b.alarms.Load())*alarmBytes > b.smallestLimit.Load()/n
}

// CountRefusal records that a call, a session or a socket was rejected because of the budget.
func (b *Budget) CountRefusal() { b.refusals.Add(1) }

// Refusals returns how often CountRefusal was called.
func (b *Budget) Refusals() uint64 { return b.refusals.Load() }
