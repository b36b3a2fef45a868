// Package audit finds differences between what gateways, relays, players and rooms believe about sockets (anti-entropy). It need not know
// which message was lost, or why. docs/how-it-works/connections.md explains the checks that repair a difference.
//
// A round begins at the same cluster time on all nodes, so that few sockets change between two sums:
//
//	collector.Add(gateway, view, partition, hash)  // an owner, for each socket of its players and rooms
//	sums.Add(view, partition, hash)                // a gateway, for each of its sockets and subscriptions
//	auditor.Begin(round, table, sums)
//	result := auditor.Compare(owner, report)       // for each report of a collector
package audit

import (
	"slices"
	"sync/atomic"
	"time"

	"gamed/internal/base/pending"
	"gamed/internal/shard"
)

// Interval is the time between two rounds.
const Interval = 3 * time.Second

// maxNoisyRounds is how long a difference may keep changing. That is usually traffic, but it may hide a fault.
const maxNoisyRounds = 10

// RoundAt returns the round that begins nearest to a cluster time.
func RoundAt(t time.Time) uint64 { return uint64(t.Add(Interval/2).UnixNano() / int64(Interval)) }

// View says whose sockets a sum covers.
type View uint8

// The views.
const (
	Players View = iota // each socket that has got WELCOME, with all its rooms
	Rooms               // each socket of a member, with that room
	views
)

func (v View) String() string { return [...]string{"players", "rooms"}[v] }

// Sums holds a gateway's own sums. It is safe for concurrent use.
type Sums [shard.Partitions][views]atomic.Uint64

// Add adds a [SocketHash] to the sum of a partition.
func (s *Sums) Add(view View, partition uint16, hash uint64) { s[partition][view].Add(hash) }

// Collector adds up an owner's sums for each gateway. Add is safe for concurrent use.
type Collector struct {
	header   Report
	gateways []shard.NodeID
	position [shard.Partitions]int // of a partition's first sum in a report
	sums     [][]atomic.Uint64     // by gateway
}

// NewCollector returns the collector of one round.
func NewCollector(round uint64, table *shard.Table, partitions shard.PartitionSet) *Collector {
	c := &Collector{header: Report{Round: round, Term: table.Term, Partitions: partitions}, gateways: table.Nodes}
	count := 0
	for partition := range partitions.All {
		c.position[partition] = count
		count += int(views)
	}
	for range c.gateways {
		c.sums = append(c.sums, make([]atomic.Uint64, count))
	}
	return c
}

// Add adds a [SocketHash] to the sum of one of the collector's partitions. It ignores a gateway that is not in the table.
func (c *Collector) Add(gateway shard.NodeID, view View, partition uint16, hash uint64) {
	if i := slices.Index(c.gateways, gateway); i >= 0 {
		c.sums[i][c.position[partition]+int(view)].Add(hash)
	}
}

// Reports yields the report for each gateway.
func (c *Collector) Reports(yield func(gateway shard.NodeID, report *Report) bool) {
	for i, gateway := range c.gateways {
		report := c.header
		report.Sums = make([]uint64, len(c.sums[i]))
		for k := range report.Sums {
			report.Sums[k] = c.sums[i][k].Load()
		}
		if !yield(gateway, &report) {
			return
		}
	}
}

// Sample is the [SocketHash] of one socket in the last round. The zero value means that there is none.
type Sample struct {
	hash     uint64
	isStable bool
}

// Observe records the hash of this round.
func (s *Sample) Observe(hash uint64) { *s = Sample{hash: hash, isStable: hash == s.hash} }

// Stable returns the hash if the last two rounds have seen the same one, and otherwise 0. A join in flight does not last so long.
func (s *Sample) Stable() uint64 {
	if s.isStable {
		return s.hash
	}
	return 0
}

// Auditor compares a gateway's sums with the reports of the owners. It is a pure state machine, and the zero value is ready.
type Auditor struct {
	round       uint64
	table       *shard.Table
	own         *Sums
	isCaughtUp  bool                    // the previous round got the reports of all nodes
	lastReports map[shard.NodeID]uint64 // the round of each node's last report. A node without one may be too old to send any
	auditedIn   [shard.Partitions]uint64
	differences [shard.Partitions][views]difference
}

// difference is that between the two sums of a partition, in the last round.
type difference struct {
	value  uint64
	rounds uint8 // for how long the sums have differed without a check
}

// Result is the outcome of a comparison.
type Result struct {
	Check Check
	// Repairs counts, by view, the differences that were the same in two rounds. Traffic does not explain those.
	Repairs [views]int
	// MayCompareTopics says that the topics of a socket are not just late. They come from the rooms of any node, in the same queue as that
	// node's report.
	MayCompareTopics bool
}

// Begin starts a round with the gateway's own sums.
func (a *Auditor) Begin(round uint64, table *shard.Table, own *Sums) {
	if round != a.round+1 || a.table == nil || table.Term != a.table.Term {
		clear(a.differences[:])
	}

	lastReports := map[shard.NodeID]uint64{}
	a.isCaughtUp = true
	for _, node := range table.Nodes {
		if last, ok := a.lastReports[node]; ok {
			lastReports[node] = last
		}
		a.isCaughtUp = a.isCaughtUp && lastReports[node] == round-1
	}

	a.round = round
	a.table = table
	a.own = own
	a.lastReports = lastReports
}

// Compare handles an owner's report. It counts only in its own round and for the same table, so a failover or a backlog starts no checks.
func (a *Auditor) Compare(owner shard.NodeID, report *Report) (result Result) {
	if a.table == nil || !a.table.Has(owner) {
		return result
	}

	last := a.lastReports[owner]
	a.lastReports[owner] = last
	isCurrent := report.Round == a.round && report.Term == a.table.Term
	if !isCurrent || last == a.round || len(report.Sums) != report.Partitions.Len()*int(views) {
		return result
	}

	a.lastReports[owner] = a.round
	result.MayCompareTopics = a.isCaughtUp
	sums := report.Sums
	for partition := range report.Partitions.All {
		if a.auditedIn[partition] != a.round-1 {
			clear(a.differences[partition][:])
		}
		a.auditedIn[partition] = a.round
		for view := range views {
			a.observe(view, partition, a.own[partition][view].Load()-sums[view], &result)
		}
		sums = sums[views:]
	}
	return result
}

// observe records a difference, and adds it to result if it is suspect. It is then forgotten, so that a check gets two rounds to work.
func (a *Auditor) observe(view View, partition uint16, value uint64, result *Result) {
	d := &a.differences[partition][view]
	switch {
	case value == 0:
	case value == d.value:
		result.Repairs[view]++
		result.Check.Of(view).Add(partition)
	case d.rounds+1 == maxNoisyRounds:
		result.Check.Of(view).Add(partition)
	default:
		*d = difference{value: value, rounds: d.rounds + 1}
		return
	}
	*d = difference{}
}

// ReportPending reports the partitions whose audit is overdue in a round. It reports nothing while a node is missing or unhealthy, and
// leaves out owners that have never sent a report, because they may run an older release.
func (a *Auditor) ReportPending(round uint64, table *shard.Table, self shard.NodeID, report func(pending.Work)) {
	isHealthy := !table.IsCutOff && len(table.Missing) == 0 && !slices.ContainsFunc(table.Members, isAiling)
	if !isHealthy || !table.Has(self) {
		return
	}

	for _, owner := range table.Nodes {
		if _, hasReported := a.lastReports[owner]; !hasReported && owner != self {
			continue
		}
		partitions := table.OwnedBy(owner)
		for partition := range partitions.All {
			if a.auditedIn[partition]+2 < round { // a new table counts as progress, because it voids the round
				report(pending.Work{Kind: pending.Audit, Key: "the connections", To: owner.Name, Head: a.auditedIn[partition] + table.Term})
				break
			}
		}
	}
}

func isAiling(m shard.Member) bool { return m.IsAiling }
