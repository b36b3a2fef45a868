package budget

import (
	"maps"
	"net/netip"
	"sync"
	"time"

	"gamed/internal/base/limit"
	"gamed/internal/base/sched"
)

// A guest who has left can still cost memory: its player, or a room that it has used, waits for a timer. Any handler may set that timer,
// also one that cannot be refused, such as OnLeave. So the budget counts and refuses what comes first, which it calls an entry: a guest's
// first login, a join, or a call to a lobby. See docs/adr/0188.

const (
	entryHalfLife = 24 * time.Hour
	// maxCountedAddresses bounds the counts. One is too low by at most this fraction of the entries of all addresses.
	maxCountedAddresses = 4096
)

// An address's quota of entries, as a fraction of the alarms that fit into AlarmShare.
const (
	quotaShare      = 8
	smallQuotaShare = 128 // so that the entries which the halving frees each day cannot add up to much
)

// entryCounts finds the addresses with the most entries, by the algorithm of Misra and Gries. It never counts too many, so a crowd of
// other addresses gets nobody refused. The zero value is empty. It is safe for concurrent use.
type entryCounts struct {
	mu        sync.Mutex // guards what follows
	byAddress map[netip.Addr]uint64
	halvedAt  time.Time
}

// addBelow counts an entry, unless the address has reached the quota.
func (c *entryCounts) addBelow(now time.Time, address netip.Addr, quota uint64) (isAdded bool) {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.age(now)
	count, isKnown := c.byAddress[address]
	switch {
	case count >= quota:
		return false
	case isKnown || len(c.byAddress) < maxCountedAddresses:
		c.byAddress[address] = count + 1
	default:
		c.lowerAll(func(count uint64) uint64 { return count - 1 })
	}
	return true
}

func (c *entryCounts) age(now time.Time) {
	if c.byAddress == nil {
		c.byAddress = map[netip.Addr]uint64{}
		c.halvedAt = now
	}
	if halvings := now.Sub(c.halvedAt) / entryHalfLife; halvings > 0 {
		c.halvedAt = c.halvedAt.Add(now.Sub(c.halvedAt).Truncate(entryHalfLife))
		c.lowerAll(func(count uint64) uint64 { return count >> halvings })
	}
}

func (c *entryCounts) lowerAll(lower func(count uint64) uint64) {
	for address, count := range sched.Range(c.byAddress) {
		c.byAddress[address] = lower(count)
	}
	maps.DeleteFunc(c.byAddress, func(_ netip.Addr, count uint64) bool { return count == 0 })
}

// largest returns the address with the most entries.
func (c *entryCounts) largest(now time.Time) (largest netip.Addr, most uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.age(now)
	for address, count := range sched.Range(c.byAddress) {
		if count > most {
			largest = address
			most = count
		}
	}
	return largest, most
}

const noQuota = 1<<64 - 1

// quotaOf returns the quota that is one nth of the alarms that fit into AlarmShare.
func (b *Budget) quotaOf(n uint64) uint64 {
	return b.smallestLimit.Load() / AlarmShare / alarmBytes / n
}

// entryQuota returns how many entries one address may have on this node.
func (b *Budget) entryQuota() uint64 {
	switch {
	case b.AlarmsExceed(MaxAlarmShare):
		return b.quotaOf(smallQuotaShare)
	case b.AlarmsExceed(AlarmShare):
		return b.quotaOf(quotaShare)
	}
	return noQuota
}

// shortageQuota returns how many of an address's entries may be made while memory is short. Alarms do not tell the whole cost: without a
// store, or while it follows a running show, an absent guest stays in memory. Earlier entries do not count. Otherwise a failover, which
// fills the memory at once, would lock out every address that has had many honest guests that day.
func (b *Budget) shortageQuota() uint64 {
	if b.Level() >= Critical {
		return b.quotaOf(smallQuotaShare)
	}
	return noQuota
}

// AdmitGuest reports whether a guest from an address may make one more entry, and counts it. An unknown address is always admitted.
func (b *Budget) AdmitGuest(now time.Time, address netip.Addr) bool {
	if !b.IsCounting() || !address.IsValid() {
		return true
	}

	key := limit.AddrKey(address)
	fitsShortage := b.Level() < Short || b.shortageEntries.addBelow(now, key, b.shortageQuota())
	if fitsShortage && b.entries.addBelow(now, key, b.entryQuota()) {
		return true
	}
	b.CountRefusal()
	return false
}

// RefusedGuestAddress returns the address with the most entries, if AdmitGuest refuses it now.
func (b *Budget) RefusedGuestAddress(now time.Time) (address netip.Addr, isRefused bool) {
	if address, count := b.shortageEntries.largest(now); count > 0 && count >= b.shortageQuota() {
		return address, true
	}
	address, count := b.entries.largest(now)
	return address, count > 0 && count >= b.entryQuota()
}
