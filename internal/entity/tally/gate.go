package tally

import (
	"maps"
	"strings"
	"sync"
	"time"

	"gamed/internal/base/sched"
)

// Gate tracks which rounds are closed on a node, so that their sums accept no more additions. Every Add checks it, so reading is cheap. It
// is safe for concurrent use.
//
// A round is closed for the partitions that the node had when it replied to the collector. Example: a partition moves to the node later,
// because its old owner died. What its players had added may be lost with the old owner, and they have to add it again. So the partition
// may add when the collector begins another attempt. The collector does that only while no attempt is complete. Afterwards all partitions
// stay closed, wherever they go.
type Gate struct {
	mu      sync.RWMutex // guards what follows
	rounds  map[roundKey]*roundStatus
	sweptAt time.Time
}

// roundStatus is the state of a round that is being collected.
type roundStatus struct {
	attempt     uint64          // the newest attempt that has begun
	isClosed    bool            // an attempt closed it
	isReopened  bool            // an attempt has begun but not closed it: partitions gained since the last Close may add
	term        uint64          // the term of the table by which the round was closed
	incoming    map[uint16]bool // partitions that were on their way to this node when the round was closed
	isFinal     bool            // the room has stored the round's sum
	closingTime uint64          // calls that a gateway read after this time are rejected (cluster clock, ms); 0: none are
	usedAt      time.Time
}

// Origin identifies where an addition to a round comes from: the player's partition, with its fencing token in the current table.
type Origin struct {
	Partition uint16
	Term      uint64
	Received  uint64 // envelope.Envelope.Received of the client's call that adds; 0 in other handlers
}

// NewGate creates a gate with every round open.
func NewGate() *Gate { return &Gate{rounds: map[roundKey]*roundStatus{}} }

// Begin announces another attempt of the room to collect the sum of a round. Until the attempt closes the round, players in partitions that
// have moved to this node since the last Close may add to the sum. Earlier attempts cannot close the round any more. An attempt that is
// older than a known one changes nothing.
func (g *Gate) Begin(now time.Time, topic, name string, attempt uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if c := g.ensureRound(now, topic, name); attempt > c.attempt {
		c.attempt = attempt
		c.isReopened = true
		c.usedAt = now
	}
}

// SetClosingTime makes a round reject the calls that a gateway has read after closingTime, in milliseconds of the cluster's clock. 0
// cancels the closing time and opens the round again. number is in the same sequence as the attempt numbers: a call with an outdated number
// changes nothing.
func (g *Gate) SetClosingTime(now time.Time, topic, name string, number, closingTime uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if c := g.ensureRound(now, topic, name); number >= c.attempt {
		c.attempt = number
		c.closingTime = closingTime
		c.isFinal = false
		c.isClosed = c.isClosed && closingTime != 0
		c.usedAt = now
	}
}

// Close closes a round for all partitions of the node, according to the table of this term. incoming are the partitions that are on their
// way to the node. Close returns false if a newer attempt has begun; then this one must not be answered.
func (g *Gate) Close(now time.Time, topic, name string, attempt, term uint64, incoming map[uint16]bool) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	c := g.ensureRound(now, topic, name)
	if attempt < c.attempt {
		return false
	}
	*c = roundStatus{attempt: attempt, isClosed: true, term: term, incoming: incoming, closingTime: c.closingTime, usedAt: now}
	return true
}

// Accepts reports whether a player of a partition may still add to the sum of a round.
func (g *Gate) Accepts(topic, name string, from Origin) bool {
	g.mu.RLock()
	defer g.mu.RUnlock()
	c := g.rounds[roundKey{topic, name}]
	switch {
	case c == nil:
		return true
	case c.closingTime != 0 && from.Received > c.closingTime:
		return false
	case !c.isClosed:
		return true
	}
	return c.isReopened && (from.Term > c.term || c.incoming[from.Partition])
}

// Finish permanently closes a round, even on a node that has missed its collection. It does nothing if a later attempt has begun.
func (g *Gate) Finish(now time.Time, m *Closed) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if c := g.ensureRound(now, m.Topic, Attempt(*m).Key()); m.Number >= c.attempt {
		*c = roundStatus{attempt: m.Number, isClosed: true, isFinal: true, usedAt: now}
	}
}

// IsFinal reports whether the room has stored the sum of a round, as far as this node knows.
func (g *Gate) IsFinal(topic, name string) bool {
	g.mu.RLock()
	defer g.mu.RUnlock()
	c := g.rounds[roundKey{topic, name}]
	return c != nil && c.isFinal
}

// MarkFinal records that the room has stored the sum of a round.
func (g *Gate) MarkFinal(now time.Time, topic, name string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.ensureRound(now, topic, name).isFinal = true
}

// MayReopen reports whether a round has a closing time that an outage could still cancel, as far as this node knows.
func (g *Gate) MayReopen(topic, name string) bool {
	g.mu.RLock()
	defer g.mu.RUnlock()
	c := g.rounds[roundKey{topic, name}]
	return c != nil && !c.isFinal
}

func (g *Gate) ensureRound(now time.Time, topic, roundName string) *roundStatus {
	c := g.rounds[roundKey{topic, roundName}]
	if c == nil {
		g.expireIdleRounds(now)
		c = &roundStatus{usedAt: now}
		g.rounds[roundKey{strings.Clone(topic), strings.Clone(roundName)}] = c
	}
	return c
}

func (g *Gate) expireIdleRounds(now time.Time) {
	if now.Sub(g.sweptAt) < sweepEvery {
		return
	}
	g.sweptAt = now
	maps.DeleteFunc(g.rounds, func(_ roundKey, c *roundStatus) bool { return now.Sub(c.usedAt) > RoundTTL })
}

// ForgetAttempts makes the gate accept any attempt's number again. Call it when this node has run rooms whose state is now discarded, as on
// the minority side of a network partition. Their numbers may be ahead of the real rooms', which could then never close their rounds.
func (g *Gate) ForgetAttempts() {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, round := range sched.Range(g.rounds) {
		round.attempt = 0
	}
}
