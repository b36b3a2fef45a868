package replica

import (
	"cmp"
	"math"
	"slices"
	"strings"
	"time"
	"unique"

	"github.com/cespare/xxhash/v2"

	"gamed/internal/base/knob"
	"gamed/internal/base/sched"
	"gamed/internal/shard"
	"gamed/internal/store"
	"gamed/internal/wire"
)

// An entity that only waits for distant timers is evicted, and leaves an alarm on the owner and the followers. Alarms are not persisted:
// the scan after a start from the store derives them from the stored timers.
//
// An alarm only loads its entity, whose state decides which timers fire. So an alarm that is early or stale is harmless. It stays while its
// entity is in memory, and is replaced at the next eviction, because only then is the entity's newer state known to be persisted.

// Alarm says when an evicted entity must be loaded. The zero value means never.
type Alarm uint64

// NewAlarm returns an alarm for a time on the cluster's clock. With needsEachOwner, each new owner of the partition also loads the entity
// once. That owner may run a build that has the handler of an overdue timer, and has to learn which rooms the entity follows.
func NewAlarm(at time.Time, needsEachOwner bool) Alarm {
	a := Alarm(max(at.UnixMilli(), 1)) << 1
	if needsEachOwner {
		a |= 1
	}
	return a
}

// unknownTimers is the alarm of an entity whose state could not be read. It is due at once, and until the entity has been loaded.
var unknownTimers = NewAlarm(time.Time{}, false)

func (a Alarm) unixMilli() int64     { return int64(a >> 1) }
func (a Alarm) needsEachOwner() bool { return a&1 != 0 }

// alarmSet holds the alarms of one partition. The zero value is empty.
type alarmSet struct {
	byKey  map[string]Alarm
	digest uint64 // equal sets have equal digests, so a new stream usually transfers no alarms
}

func (s *alarmSet) set(key string, a Alarm) (isChanged bool) {
	old := s.byKey[key]
	if a == old {
		return false
	}

	s.digest ^= hashAlarm(key, old) ^ hashAlarm(key, a)
	if s.byKey == nil {
		s.byKey = map[string]Alarm{}
	}
	if a == 0 {
		delete(s.byKey, key)
	} else {
		s.byKey[key] = a
	}
	return true
}

func hashAlarm(key string, a Alarm) uint64 {
	if a == 0 {
		return 0
	}

	var hash xxhash.Digest
	hash.ResetWithSeed(uint64(a))
	_, _ = hash.WriteString(key) // it never fails
	return hash.Sum64()
}

func (s *alarmSet) encode(keys []string) (body []byte) {
	for _, key := range keys {
		body = wire.AppendUint(wire.AppendStr(body, key), uint64(s.byKey[key]))
	}
	return body
}

// apply sets the alarms that encode has written. It returns false if they are corrupt.
func (s *alarmSet) apply(body []byte) bool {
	for r := (wireReader{Cursor: wire.NewCursor(body)}); len(r.Rest()) > 0; {
		key := string(r.readBytes())
		a := Alarm(r.readUint())
		if r.isBad {
			return false
		}
		s.set(key, a)
	}
	return true
}

// alarmPageSize is the number of alarms in one update.
var alarmPageSize = knob.New("replica: page of alarms", 512, 1)

// setAlarm sets or clears an entity's alarm, here and on the followers. Call it before the eviction, so that a follower always has the
// entity or its alarm.
func (p *partition) setAlarm(key string, a Alarm, followedTopics ...string) {
	key = strings.Clone(key) // both maps share it
	p.owner.wakeUps.schedule(key, a, followedTopics)
	if !p.alarms.set(key, a) {
		return
	}

	u := update{action: setAlarms, body: p.alarms.encode([]string{key})}
	for _, f := range p.owner.followers {
		p.sendUpdate(f, &u)
	}
}

// alarmTolerance covers the corrections of the cluster's clock between the write of a timer and the eviction of its entity.
const alarmTolerance = time.Second

// ensureAlarm sets the alarm of an evicted entity that this node owns, and reports whether it was missing or late. It never postpones an
// alarm, so a may stem from an outdated state.
func (ps *Partitions) ensureAlarm(key string, a Alarm) (wasMissing bool) {
	if a == 0 || !store.ValidKey(key) {
		return false
	}

	p := ps.lockPartition(shard.PartitionOf(key))
	defer p.mu.Unlock()
	isEvicted := p.owner != nil && p.isRestored && p.records[key] == nil
	old := p.alarms.byKey[key]
	isLate := old.unixMilli() > a.unixMilli()+alarmTolerance.Milliseconds() && !old.needsEachOwner()
	wasMissing = isEvicted && (old == 0 || isLate)
	if wasMissing {
		p.setAlarm(key, a)
	}
	return wasMissing
}

// addScannedAlarms sets the alarms that the scan of the store has found. The followers learn that the scan is complete only when they have
// caught up with these.
func (p *partition) addScannedAlarms(found map[string]Alarm, followedTopics map[string][]string) {
	for key, a := range sched.Range(found) {
		if a.needsEachOwner() {
			p.owner.wakeUps.schedule(key, a, followedTopics[key])
		}
		p.alarms.set(key, a)
	}
	for i := 0; len(found) > 0 && i < len(p.owner.followers); i++ {
		p.queueAllAlarms(p.owner.followers[i])
	}
}

func (p *partition) queueAllAlarms(f *follower) {
	f.unsentAlarms = nil
	for key := range sched.Range(p.alarms.byKey) {
		f.unsentAlarms = append(f.unsentAlarms, key)
	}
	p.resumeCatchUp(f)
}

func (p *partition) sendAlarmPage(f *follower) (sentBytes int) {
	count := alarmPageSize.Clamp(len(f.unsentAlarms))
	body := p.alarms.encode(f.unsentAlarms[:count])
	f.unsentAlarms = f.unsentAlarms[count:]
	if len(f.unsentAlarms) == 0 {
		f.unsentAlarms = nil
	}
	p.sendUpdate(f, &update{action: setAlarms, body: body})
	return len(body)
}

// wakeUpRetryDelay is how long an owner waits before it loads an entity again that has not come into memory.
const wakeUpRetryDelay = 5 * time.Second

// wakeUpQueue finds the due alarms for one owner of a partition. A partition has a thousandth of all alarms, so a linear search is cheap,
// and saves the memory of a heap.
type wakeUpQueue struct {
	due      []string
	searchAt int64 // no further alarm is due before this time, in Unix milliseconds

	// tried has the entities that each owner must load, and that this one has run or postponed. The values are the topics that they
	// follow, separated by spaces. They are interned, because all players of a show have the same.
	tried map[string]unique.Handle[string]
}

func (q *wakeUpQueue) schedule(key string, a Alarm, followedTopics []string) {
	if a != 0 {
		q.searchAt = min(q.searchAt, a.unixMilli())
	}
	if !a.needsEachOwner() {
		delete(q.tried, key)
		return
	}

	if q.tried == nil {
		q.tried = map[string]unique.Handle[string]{}
	}
	q.tried[key] = unique.Make(strings.Join(followedTopics, " "))
}

// search queues the entities that are due and not running, the earliest first.
func (q *wakeUpQueue) search(now time.Time, alarms map[string]Alarm, records map[string]*Record) {
	q.due = nil
	q.searchAt = math.MaxInt64
	for key, a := range sched.Range(alarms) {
		_, isTried := q.tried[key]
		isUntried := a.needsEachOwner() && !isTried
		if a.unixMilli() > now.UnixMilli() && !isUntried {
			q.searchAt = min(q.searchAt, a.unixMilli())
		} else if r := records[key]; r == nil || r.phase != running {
			q.due = append(q.due, key)
		}
	}

	if len(q.due) > 0 {
		q.searchAt = min(q.searchAt, now.Add(wakeUpRetryDelay).UnixMilli())
	}
	slices.SortStableFunc(q.due, func(a, b string) int { return cmp.Compare(alarms[a], alarms[b]) })
}

// WakeUp is the result of loading an entity for its alarm.
type WakeUp uint8

// Unless it is NotLoaded, the caller must activate the entity.
const (
	NotLoaded WakeUp = iota
	Loaded
	SessionExpired // the entity is a player whose session has waited in the store since a start, and whose client has not returned
)

// LoadDue starts to load up to limit entities of a partition whose alarms are due, and returns their number. now is on the cluster's clock.
// done is called once for each, under the partition's lock.
func (ps *Partitions) LoadDue(partitionID uint16, now time.Time, limit int, done func(key string, result WakeUp)) (count int) {
	if !ps.activity[partitionID].mayHaveDueAlarm(now) || !ps.Owns(partitionID) {
		return 0
	}

	p := ps.lockPartition(partitionID)
	defer p.mu.Unlock()
	if p.owner == nil || p.owner.isCutOff || !p.isRestored {
		return 0
	}

	q := &p.owner.wakeUps
	if len(q.due) == 0 && q.searchAt <= now.UnixMilli() {
		q.search(now, p.alarms.byKey, p.records)
	}

	count = min(limit, len(q.due))
	for _, key := range q.due[:count] {
		p.loadForWakeUp(key, func(isRead bool) { done(key, p.wakeDue(key, isRead)) })
	}
	q.due = q.due[count:]
	return count
}

// loadForWakeUp reads an entity unless it is in memory. isRead is false after an error.
func (p *partition) loadForWakeUp(key string, done func(isRead bool)) {
	if p.records[key] != nil || p.owner == nil {
		done(true)
		return
	}
	p.loadFromStore(key, func(err error) { done(err == nil) })
}

// wakeDue reserves an entity whose alarm is due. An expired session is loaded however large it is, because its end frees its rooms.
func (p *partition) wakeDue(key string, isRead bool) WakeUp {
	if !isRead || p.owner == nil {
		return NotLoaded
	}

	switch r := p.records[key]; {
	case r != nil && p.isPostponedSession(r):
		p.reserveRecordForWorker(key)
		return SessionExpired
	case p.reserveForWakeUp(key):
		return Loaded
	}
	return NotLoaded
}

// LoadEvicted is LoadDue for one entity, whose alarm need not be due. If isLoaded is true, the caller must activate the entity.
func (ps *Partitions) LoadEvicted(key string, done func(key string, isLoaded bool)) {
	p := ps.lockPartition(shard.PartitionOf(key))
	defer p.mu.Unlock()
	p.loadForWakeUp(key, func(isRead bool) { done(key, isRead && p.reserveForWakeUp(key)) })
}

// AbsentFollowers returns the chosen keys of a partition's entities that may have followed a topic when they were last evicted. That
// includes all which an earlier owner has evicted as followers of any topic. They may be back in memory. It returns nil unless this node
// owns the partition. isChosen runs under the partition's lock.
func (ps *Partitions) AbsentFollowers(partitionID uint16, topic string, isChosen func(key string) bool) (keys []string) {
	p := ps.lockPartition(partitionID)
	defer p.mu.Unlock()
	if p.owner == nil {
		return nil
	}

	for key, a := range sched.Range(p.alarms.byKey) {
		if !a.needsEachOwner() || !isChosen(key) {
			continue
		}
		if topics, isKnown := p.owner.wakeUps.tried[key]; !isKnown || slices.Contains(strings.Fields(topics.Value()), topic) {
			keys = append(keys, key)
		}
	}
	return keys
}

// HasAlarm reports whether this node has an alarm for an entity.
func (ps *Partitions) HasAlarm(key string) bool {
	p := ps.lockPartition(shard.PartitionOf(key))
	defer p.mu.Unlock()
	return p.alarms.byKey[key] != 0
}

func (p *partition) isRunning(key string) bool {
	r := p.records[key]
	return r != nil && r.phase == running
}

// reserveForWakeUp reports whether a loaded entity can be activated, and keeps its Record in memory for that.
func (p *partition) reserveForWakeUp(key string) bool {
	r := p.records[key]
	switch {
	case r == nil || p.owner == nil:
		return false
	case r.phase == inactive && r.base == nowhere: // the entity no longer exists
		p.setAlarm(key, 0)
		p.evictRecord(r)
		return false
	case r.isEmpty() || r.isDamaged() || p.dropLoadedRecordIfNoMemory(key, shard.LoadNormally) != nil:
		return false
	case r.base == storedOnly: // a timer is not a message, so the entity is still idle, and the next sweep may evict it
		r.changedAt = p.parent.now.Load() - int64(maxIdle)
	}
	return p.reserveRecordForWorker(key)
}

// CountAlarms returns how many alarms this node has, as an owner or a follower.
func (ps *Partitions) CountAlarms() (count int) {
	for p := range ps.allLocked {
		count += len(p.alarms.byKey)
	}
	return count
}
