package branch

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"gamed/internal/part"
)

// pendingSum is a round that a room is adding up.
type pendingSum struct {
	roundSum
	Begun   time.Time
	From    []string // the followers whose sums it has
	Beats   int      // since it began
	Waited  int      // beats in which only a minority was missing
	IsStale bool     // branches: the runtime is still collecting for an earlier request
}

// repeatEveryBeats is the number of beats after which a request is repeated. A follower may have missed it in a gap, or a power cut may
// have taken its sum back.
const repeatEveryBeats = 3

func (q sumRequest) pendingSumKey() string {
	if q.IsPeek {
		return part.PeekPrefix + q.Round
	}
	return q.Round
}

func (r *Room) beginTallySum(c *part.Context, request sumRequest) {
	_, isRunning := c.Entries.Get(pendingSumsTable, request.pendingSumKey())
	saveToTable(c, pendingSumsTable, request.pendingSumKey(),
		pendingSum{roundSum: roundSum{Request: request}, Begun: c.At, IsStale: isRunning})
	r.HasCounted = true
	if !r.location.isBranch() {
		return
	}
	if !isRunning {
		c.Collect(request.pendingSumKey())
	}

	c.Cancel(keepAliveTimer)
	if request.IsPeek {
		r.OpenRound = request.Round
		c.After(keepAliveTimer, keepAliveInterval)
	}
}

// handleSumRequest begins a sum on this follower, or reports a saved sum again.
func (r *Room) handleSumRequest(c *part.Context, followerName string, request *sumRequest) (hasBegunSum bool) {
	running, isRunning := loadFromTable[pendingSum](c, pendingSumsTable, request.pendingSumKey())
	if isRunning && running.Request.ID == request.ID || slices.Contains(request.Except, followerName) {
		return false
	}

	request.Except = nil

	// To collect again could open the round once more.
	if last, ok := loadFromTable[roundSum](c, lastTable, "sum"); ok && last.Request.pendingSumKey() == request.pendingSumKey() {
		last.Request = *request
		r.queueReportToParent(c, report{Sum: &last})
		return false
	}

	r.beginTallySum(c, *request)
	return true
}

// Collected implements part.Collected. Only branches collect.
func (r *Room) Collected(c *part.Context, key string, t part.Tally, missing part.Uncounted) {
	n, ok := loadFromTable[pendingSum](c, pendingSumsTable, key)
	switch {
	case !ok:
	case n.IsStale: // the sum may lack what the parts did after the last notice
		c.Entries.Delete(pendingSumsTable, key)
		r.beginTallySum(c, n.Request)
	case n.Request.ID == 0: // see keepAliveInterval
		c.Entries.Delete(pendingSumsTable, key)
	default:
		n.Tally = t
		n.Missing = missing
		r.deliverFinishedSum(c, &n)
	}
	r.flushToPeers(c)
}

// mergeFollowerSum adds a follower's sum to a pending sum, at most once for each follower and request.
func (r *Room) mergeFollowerSum(c *part.Context, followerName string, s *roundSum) {
	p := r.Followers[followerName]
	n, ok := loadFromTable[pendingSum](c, pendingSumsTable, s.Request.pendingSumKey())
	isAwaited := ok && n.Request.ID == s.Request.ID && !slices.Contains(n.From, followerName)
	if !isAwaited || p.IsExcluded {
		return
	}

	n.From = append(n.From, followerName)
	p.Delay = c.At.Sub(n.Begun)
	n.Tally.Merge(s.Tally)
	n.Missing.Players += s.Missing.Players
	n.Missing.Holes = append(n.Missing.Holes, s.Missing.Holes...)

	if len(s.Missing.Partitions) > 0 { // branches count at slightly different times, so they may lack different partitions
		hole := n.ensureUncountedEntryForCluster(c)
		hole.Partitions = append(hole.Partitions, make([]byte, max(0, len(s.Missing.Partitions)-len(hole.Partitions)))...)
		for i, bits := range s.Missing.Partitions {
			hole.Partitions[i] |= bits
		}
	}

	saveToTable(c, pendingSumsTable, n.Request.pendingSumKey(), n)
	if len(r.awaitedFollowers(&n)) == 0 { // not in this call: if the game's handler failed, the follower would seem not to have reported
		c.After(finishTimer, 0)
	}
}

func eachPendingSum(c *part.Context, f func(*pendingSum)) {
	var keys []string
	c.Entries.Each(pendingSumsTable, func(e part.Entry) bool {
		keys = append(keys, e.Key)
		return true
	})
	for _, key := range keys {
		n, _ := loadFromTable[pendingSum](c, pendingSumsTable, key)
		f(&n)
	}
}

// ensureUncountedEntryForCluster returns what the sum lacks of this cluster.
func (n *pendingSum) ensureUncountedEntryForCluster(c *part.Context) *part.Hole {
	cluster, _ := c.Cluster.Island()
	i := slices.IndexFunc(n.Missing.Holes, func(h part.Hole) bool { return h.Island == cluster })
	if i < 0 {
		i = len(n.Missing.Holes)
		n.Missing.Holes = append(n.Missing.Holes, part.Hole{Island: cluster})
	}
	return &n.Missing.Holes[i]
}

// awaitedFollowers returns the followers that a pending sum waits for.
func (r *Room) awaitedFollowers(n *pendingSum) []string {
	isNotAwaited := func(name string) bool { return r.Followers[name].IsExcluded || slices.Contains(n.From, name) }
	return slices.DeleteFunc(slices.Sorted(maps.Keys(r.Followers)), isNotAwaited)
}

// hasMajorityReported reports whether more than half of the islands have reported; without islands, of the branches. These islands must
// still be connected. Otherwise it may be the hub that is cut off, and then no follower must be excluded.
func (r *Room) hasMajorityReported(c *part.Context, n *pendingSum) bool {
	var all, reported [2]int // branches and islands
	for name, p := range r.Followers {
		kind := min(p.Origin, 1)
		if !p.IsExcluded {
			all[kind]++
		}
		if isThere := p.Origin == 0 || describeIsland(name, p).IsConnected(c.At); isThere && !p.IsExcluded && slices.Contains(n.From, name) {
			reported[kind]++
		}
	}

	kind := min(all[1], 1)
	return 2*reported[kind] > all[kind]
}

// retryOrTimeOutSums repeats requests, and excludes the followers for which a sum has waited long enough. It counts beats, not time: if
// the hub stands still, the sums that wait outside must still count.
func (r *Room) retryOrTimeOutSums(c *part.Context) {
	r.WaitingSince = time.Time{}
	r.WaitsFor = ""
	if r.location.isBranch() {
		return
	}

	eachPendingSum(c, func(n *pendingSum) {
		n.Beats++
		if r.hasMajorityReported(c, n) {
			n.Waited++
			r.excludeTimedOutFollowers(c, r.awaitedFollowers(n), time.Duration(n.Waited)*beatInterval)
		}
		if r.finishSumIfComplete(c, n) || n.Beats < repeatEveryBeats {
			return
		}
		r.WaitingSince = cmp.Or(r.WaitingSince, n.Begun)
		r.WaitsFor = strings.Join(r.awaitedFollowers(n), ", ")
		if n.Beats%repeatEveryBeats == 0 {
			n.Request.Except = n.From
			r.appendLogEntry(c, logEntry{Steps: []step{{Count: &n.Request}}})
		}
	})
}

// excludeTimedOutFollowers stops waiting for the followers whose time is up.
func (r *Room) excludeTimedOutFollowers(c *part.Context, followerNames []string, waited time.Duration) {
	for _, name := range followerNames {
		p := r.Followers[name]
		timeout := r.Patience()
		if c.At.Sub(p.Seen) <= timeout { // this island may be waiting for silent partitions, and then for a branch
			timeout *= 3
		}
		p.IsExcluded = timeout > 0 && waited > timeout
	}
}

// finishSumIfComplete finishes a sum that waits for nobody, and names the followers that it lacks. Otherwise it saves the sum.
func (r *Room) finishSumIfComplete(c *part.Context, n *pendingSum) (isFinished bool) {
	if len(r.awaitedFollowers(n)) > 0 {
		saveToTable(c, pendingSumsTable, n.Request.pendingSumKey(), *n)
		return false
	}

	n.Missing.Islands, _ = c.Cluster.Island()
	for _, name := range slices.Sorted(maps.Keys(r.Followers)) {
		p := r.Followers[name]
		isCounted := slices.Contains(n.From, name)
		switch location, isBranch := ParseTopic(name); {
		case !isCounted && isBranch:
			hole := n.ensureUncountedEntryForCluster(c)
			hole.Branches = append(hole.Branches, location.Branch)
		case isCounted && !isBranch:
			n.Missing.Islands += " " + name
		}
		if !isCounted {
			n.Missing.Players += p.liveMemberCount(c.At)
		}
	}

	r.deliverFinishedSum(c, n)
	return true
}

// deliverFinishedSum gives a sum to the parent, or to the game.
func (r *Room) deliverFinishedSum(c *part.Context, n *pendingSum) {
	c.Entries.Delete(pendingSumsTable, n.Request.pendingSumKey())
	if r.isLeadOfRoomTree() {
		r.TotalMembers = r.countSubtreeMembers(c)
		r.runGameHandler(c, func() { r.RoomPart.Collected(c, n.Request.pendingSumKey(), n.Tally, n.Missing) })
		return
	}
	r.queueReportToParent(c, report{Sum: &n.roundSum})
	if !n.Request.IsPeek {
		saveToTable(c, lastTable, "sum", n.roundSum)
	}
}

// IsLeftOutOfSum reports whether a sum over branches lacks the player of this context.
func IsLeftOutOfSum(c *part.Context, u part.Uncounted) bool {
	cluster, _ := c.Cluster.Island()
	if u.Islands != "" && !strings.Contains(" "+u.Islands+" ", " "+cluster+" ") {
		return true
	}
	return slices.ContainsFunc(u.Holes, func(h part.Hole) bool {
		location, _ := ParseTopic(c.Me.Topic)
		isInside := slices.Contains(h.Branches, location.Branch) || c.Tallies.WasLeftOut(part.Uncounted{Partitions: h.Partitions})
		return h.Island == cluster && isInside
	})
}
