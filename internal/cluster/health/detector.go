package health

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"gamed/internal/shard"
)

// A member is slow above slowPercent of the Window, and healthy up to healthyPercent. Between the two it keeps its state.
const (
	slowPercent    = 50
	healthyPercent = 20
)

const (
	minWitnesses    = 2 // one observer cannot tell a slow peer from a slow link
	maxAilingCount  = 5 // at this count, Probation is 16 minutes
	resetCountAfter = time.Hour
)

// Probation returns how long an unhealthy member must stay healthy to get partitions again: 1 minute, doubled by each relapse, up to 16.
func Probation(m *shard.Member) time.Duration {
	return time.Minute << (min(max(m.AilingCount, 1), maxAilingCount) - 1)
}

// Report is what one member has measured in the last Window.
type Report struct {
	StoreBehind  int // percent of the time in which its own store failed, or was a second behind
	StoreFailed  int // percent of the time in which it failed
	SlowPeers    []Observation
	IsOverloaded bool // its pings wait in queues: it or most of its peers have no spare CPU or bandwidth
}

func (r Report) hasSpareCapacity() bool { return !r.IsOverloaded }

// HasHealthyStore reports whether the member's store has worked for nearly all of the Window.
func (r Report) HasHealthyStore() bool { return max(r.StoreBehind, r.StoreFailed) <= healthyPercent }

// hasWorkingStore is like HasHealthyStore, but accepts a slow store.
func (r Report) hasWorkingStore() bool { return r.StoreFailed <= healthyPercent }

// View is a cluster as one node sees it.
type View struct {
	Members []shard.Member
	Reports map[shard.MemberID]Report // of the members that the node reaches, including itself
}

// Evidence tells operators why a member is slow, even if the evidence is not enough to mark it as unhealthy. It is empty if the member is
// not slow.
func (v View) Evidence(m *shard.Member) string { return v.evidence(m, 1) }

func (v View) evidence(m *shard.Member, requiredWitnesses int) string {
	report, isReached := v.Reports[m.ID]
	if !isReached {
		return ""
	}
	if v.failsAlone(m) {
		return fmt.Sprintf("its store failed for %d%% of the last %v", min(report.StoreFailed, 100), Window)
	}
	if report.StoreBehind > slowPercent && v.holdsForMostOthers(m, Report.HasHealthyStore) {
		return fmt.Sprintf("its store failed or was a second behind for %d%% of the last %v", min(report.StoreBehind, 100), Window)
	}
	if accounts := v.witnesses(m, slowPercent); len(accounts) >= requiredWitnesses {
		return "a test write takes " + strings.Join(accounts, ", ")
	}
	return ""
}

// witnesses returns one description for each peer that has found m slow for more than percent of the Window. It returns nil unless most of
// the peers that ping m and have sent a report agree.
func (v View) witnesses(m *shard.Member, percent int) (accounts []string) {
	observers := 0
	for _, neighbour := range Targets(v.Members, m.Node) { // pinging is mutual
		report, isReached := v.Reports[neighbour.Member]
		if !isReached {
			continue
		}

		observers++
		isSlow := func(o Observation) bool { return o.isAbout(m) && o.SlowSeconds*100/windowSeconds > percent }
		if i := slices.IndexFunc(report.SlowPeers, isSlow); i >= 0 {
			o := report.SlowPeers[i]
			accounts = append(accounts, fmt.Sprintf("%d ms from %s (elsewhere %d ms)", o.Latency.Milliseconds(), neighbour.Node.Name,
				o.Baseline.Milliseconds()))
		}
	}

	if 2*len(accounts) <= observers {
		return nil
	}
	return accounts
}

// failsAlone distinguishes the failure of one member's store from a database outage that affects all members.
func (v View) failsAlone(m *shard.Member) bool {
	return v.Reports[m.ID].StoreFailed > slowPercent && v.holdsForMostOthers(m, Report.hasWorkingStore)
}

// hasOnlyBadStore reports whether a member's store is the only one that fails or is slow.
func (v View) hasOnlyBadStore(suspect *shard.Member) bool {
	isAloneBehind := v.Reports[suspect.ID].StoreBehind > slowPercent
	blamesStore := func(o Observation) bool { return o.isAbout(suspect) && o.HasSlowStore }
	witnesses := 0
	for _, m := range v.Members {
		report := v.Reports[m.ID]
		isAloneBehind = isAloneBehind && (m.ID == suspect.ID || report.HasHealthyStore())
		if slices.ContainsFunc(report.SlowPeers, blamesStore) {
			witnesses++
		}
	}
	return v.failsAlone(suspect) || isAloneBehind || witnesses >= minWitnesses
}

func (v View) holdsForMostOthers(suspect *shard.Member, isHealthy func(Report) bool) bool {
	others, healthy := 0, 0
	for _, m := range v.Members {
		if report, isReached := v.Reports[m.ID]; isReached && m.ID != suspect.ID {
			others++
			if isHealthy(report) {
				healthy++
			}
		}
	}
	return 2*healthy > others
}

func (v View) isHealthy(m *shard.Member) bool {
	report, isReached := v.Reports[m.ID]
	return isReached && report.HasHealthyStore() && v.witnesses(m, healthyPercent) == nil
}

func (v View) hasWorkingStore(m *shard.Member) bool {
	report, isReached := v.Reports[m.ID]
	return isReached && report.hasWorkingStore()
}

// canReplace reports whether a member is clearly better than a suspect. A failed store blocks all durable calls, so even a slow member is
// better than that.
func (v View) canReplace(m, suspect *shard.Member) bool {
	isBetter := v.isHealthy(m) || v.failsAlone(suspect) && v.hasWorkingStore(m)
	return isBetter && m.ID != suspect.ID
}

// mayMark reports whether a suspect may be marked as unhealthy: another member can take over its partitions, and no unhealthy member is as
// bad as the suspect.
//
// In an overloaded cluster some member is always the slowest. Moving its partitions would add load and make the next one slow, again and
// again. So in such a cluster a member is marked only if its store alone is slow or fails.
func (v View) mayMark(suspect *shard.Member) (hasSuccessor bool) {
	if !v.hasOnlyBadStore(suspect) && !v.holdsForMostOthers(suspect, Report.hasSpareCapacity) {
		return false
	}

	for i := range v.Members {
		switch m := &v.Members[i]; {
		case m.Presence != shard.Up:
		case v.canReplace(m, suspect):
			hasSuccessor = hasSuccessor || !m.Draining
		case m.IsAiling:
			return false
		}
	}
	return hasSuccessor
}

// isNeeded reports whether an unhealthy member must get partitions back before its probation ends, because another member is worse.
// Otherwise load that moves with the partitions could get all members marked as unhealthy in turn.
func (v View) isNeeded(m *shard.Member) bool {
	return slices.ContainsFunc(v.Members, func(other shard.Member) bool {
		isStillSlow := other.IsAiling && other.Presence == shard.Up && !v.isHealthy(&other)
		return isStillSlow && v.canReplace(m, &other)
	})
}

// Detector decides which members are unhealthy. The zero value is ready to use. A new Raft leader starts with a new Detector, so an
// election can only lengthen the time for which a member must prove healthy (see Probation).
type Detector struct {
	healthySince map[shard.MemberID]time.Duration // for members that have been unhealthy: since when they are healthy
}

// Step updates IsAiling and AilingCount of v.Members in place, and describes the changes for operators. The caller may discard the result;
// the next Step then decides again.
func (d *Detector) Step(now time.Duration, v View) (changes []string) {
	changes = v.markFirstSlowMember()
	healthySince := map[shard.MemberID]time.Duration{}
	for i := range v.Members {
		m := &v.Members[i]
		if m.IsAiling && v.isNeeded(m) {
			m.IsAiling = false
			changes = append(changes, fmt.Sprintf("node %s gets its partitions back, because another node is in a worse state", m.Node.Name))
		}
		if hasBeenAiling := m.IsAiling || m.AilingCount > 0; !hasBeenAiling || !v.isHealthy(m) {
			continue
		}

		since, wasHealthy := d.healthySince[m.ID]
		if !wasHealthy {
			since = now
		}
		healthySince[m.ID] = since

		if m.IsAiling && now-since >= Probation(m) {
			m.IsAiling = false
			changes = append(changes, fmt.Sprintf("node %s is healthy again, and gets its partitions back", m.Node.Name))
		}
		if now-since >= resetCountAfter {
			m.AilingCount = 0
		}
	}

	d.healthySince = healthySince
	return changes
}

func (v View) markFirstSlowMember() (changes []string) {
	for i := range v.Members {
		m := &v.Members[i]
		if why := v.evidence(m, minWitnesses); why != "" && !m.IsAiling && v.mayMark(m) {
			m.IsAiling = true
			m.AilingCount = min(m.AilingCount, maxAilingCount-1) + 1
			return []string{fmt.Sprintf("node %s gives its partitions to the others, because %s", m.Node.Name, why)}
		}
	}
	return nil
}
