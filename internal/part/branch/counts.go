package branch

import (
	"cmp"
	"encoding/hex"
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
	Asked   []string // the followers to wait for. One that returns later is left out: it may have missed the round
	From    []string // the followers whose sums it has
	Beats   int      // beats (1 s each) since the round's time was up
	Waited  int      // beats in which only a minority of the followers had not reported
	IsStale bool     // branches: the runtime is still collecting for an earlier request
}

// repeatEveryBeats is the number of beats (1 s each) after which a request for a sum is retried. A follower may have missed it in a gap of
// the log, or a power cut may have rolled back its sum.
const repeatEveryBeats = 3

func newSumRequest(t part.TallyRequest) sumRequest {
	q := sumRequest{Kind: t.Kind, Round: t.Round, IsPeek: !t.IsFinal()}
	if t.IsQuery() {
		q.Query = &t.Query
	}
	return q
}

func (q sumRequest) tallyRequest() part.TallyRequest {
	switch {
	case q.Kind == 0:
		return part.TallyRequestOfV2(q.pendingSumKey())
	case q.Query != nil:
		return part.TallyRequest{Kind: q.Kind, Query: *q.Query}
	}
	return part.TallyRequest{Kind: q.Kind, Round: q.Round}
}

// pendingSumKey returns the request's key in pendingSumsTable. The keys are stored. They cannot collide, because a round's name is UTF-8.
func (q sumRequest) pendingSumKey() string {
	switch {
	case q.Query != nil:
		return "\xfe" + hex.EncodeToString(encode(q.Query))
	case q.IsPeek:
		return "\xff" + q.Round
	}
	return q.Round
}

func (q sumRequest) isScan() bool { return q.tallyRequest().Kind == part.TallyScan }

func (r *Room) beginTallySum(c *part.Context, request sumRequest) {
	_, isRunning := c.Entries.Get(pendingSumsTable, request.pendingSumKey())
	saveToTable(c, pendingSumsTable, request.pendingSumKey(),
		pendingSum{Request: request, Begun: c.Clock.Now(), Asked: r.chooseFollowersForSum(c, request), IsStale: isRunning})
	switch {
	case r.isHead() && request.OpenFor > 0: // it serves reads, such as those of a big screen, which show the countdown
		c.OpenRound(request.Round, request.OpenFor)
		return
	case !r.location.isBranch():
		return
	case isRunning:
	case request.OpenFor > 0:
		c.OpenRound(request.Round, request.OpenFor)
	default:
		c.Collect(request.tallyRequest())
	}

	if request.tallyRequest().IsQuery() { // a query has no counters on the nodes to keep alive
		return
	}
	c.Cancel(keepAliveTimer)
	if request.IsPeek {
		r.OpenRound = request.Round
		c.After(keepAliveTimer, keepAliveInterval)
	}
}

// chooseFollowersForSum returns the followers that a new sum waits for.
func (r *Room) chooseFollowersForSum(c *part.Context, request sumRequest) (names []string) {
	if r.location.isBranch() {
		return nil
	}
	for i := range r.location.Branches {
		r.ensureFollower(r.location.branchTopic(i))
	}

	isScan := request.isScan()
	for _, name := range slices.Sorted(maps.Keys(r.Followers)) {
		if r.Followers[name].isCounted() || isScan {
			names = append(names, name)
		}
	}
	if isScan {
		names = slices.DeleteFunc(names, func(name string) bool { return r.mayScanSkip(name) && r.isUnreachable(c, name) })
	}
	return names
}

func (p *peer) isCounted() bool { return !p.IsExcluded && !p.IsGivenUp }

// shortenRound reduces the time of a round whose sum has begun.
func (r *Room) shortenRound(c *part.Context, length *roundLength) {
	n, ok := loadFromTable[pendingSum](c, pendingSumsTable, length.Round)
	if !ok || length.OpenFor >= n.Request.OpenFor {
		return
	}

	n.Request.OpenFor = length.OpenFor
	saveToTable(c, pendingSumsTable, length.Round, n)
	if !r.isLeadOfRoomTree() {
		c.ShortenRound(length.Round, length.OpenFor)
	}
}

// handleSumRequest begins a sum on this follower, or reports a saved sum again.
func (r *Room) handleSumRequest(c *part.Context, followerName string, request *sumRequest) (hasBegunSum bool) {
	running, isRunning := loadFromTable[pendingSum](c, pendingSumsTable, request.pendingSumKey())
	if isRunning && running.Request.ID == request.ID || slices.Contains(request.Except, followerName) {
		return false
	}

	request.Except = nil

	// Collecting again could reopen the round.
	if last, ok := loadFromTable[roundSum](c, lastTable, "sum"); ok && last.Request.pendingSumKey() == request.pendingSumKey() {
		last.Request = *request
		r.queueReportToParent(c, report{Sum: &last})
		return false
	}

	r.beginTallySum(c, *request)
	return true
}

// OnTally implements part.Room.
func (r *Room) OnTally(c *part.Context, request part.TallyRequest, t part.Tally, missing part.Uncounted) {
	eachPendingSum(c, func(n *pendingSum) {
		if r.location.isBranch() && n.Request.tallyRequest() == request { // leads and heads have no members, so their own sums are ignored
			r.handleOwnSum(c, n, t, missing)
		}
	})
	r.flushToPeers(c)
}

// handleOwnSum handles the tally of this branch's players.
func (r *Room) handleOwnSum(c *part.Context, n *pendingSum, t part.Tally, missing part.Uncounted) {
	switch key := n.Request.pendingSumKey(); {
	case n.IsStale: // the sum is for an earlier request, and may lack what the parts did after the last crowd.Standing
		c.Entries.Delete(pendingSumsTable, key)
		r.beginTallySum(c, n.Request)
	case n.Request.ID == 0: // nobody asked for this sum: it only kept the round alive, see keepAliveInterval
		c.Entries.Delete(pendingSumsTable, key)
		if n.Request.Round == r.OpenRound && isDeserted(c, &t, missing) {
			c.Cancel(keepAliveTimer)
		}
	default:
		n.Tally = t
		n.Missing = missing
		r.deliverFinishedSum(c, n)
	}
}

// isDeserted reports whether a branch's round has nothing that could expire, and no member who could add to it. A game need not close a
// round that it has peeked at, so nothing else would let the branches of a finished show leave memory.
func isDeserted(c *part.Context, t *part.Tally, missing part.Uncounted) bool {
	isEmpty := t.Slots == [part.TallySlots]int64{} && len(t.Best) == 0
	return isEmpty && len(missing.Partitions) == 0 && c.Roster.Len() == 0
}

// mergeFollowerSum adds a follower's sum to a pending sum, at most once for each follower and request.
func (r *Room) mergeFollowerSum(c *part.Context, followerName string, s *roundSum) {
	p := r.Followers[followerName]
	n, ok := loadFromTable[pendingSum](c, pendingSumsTable, s.Request.pendingSumKey())
	if !ok || n.Request.ID != s.Request.ID || !slices.Contains(r.awaitedFollowers(&n), followerName) {
		return
	}

	n.From = append(n.From, followerName)
	p.Delay = max(c.At.Sub(n.dueAt()), 0)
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
	if len(r.awaitedFollowers(&n)) == 0 { // finish in a timer: a failing game handler would otherwise roll back this follower's report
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

// ensureUncountedEntryForCluster returns the entry for this cluster's members who are missing from the sum.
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
	isScan := n.Request.isScan()
	isNotAwaited := func(name string) bool {
		return !isScan && !r.Followers[name].isCounted() || slices.Contains(n.From, name)
	}
	return slices.DeleteFunc(slices.Clone(n.Asked), isNotAwaited)
}

// dueAt returns when the round's time is up, without the time added for outages and lag.
func (n *pendingSum) dueAt() time.Time { return n.Begun.Add(n.Request.OpenFor) }

// hasMajorityReported reports whether more than half of the islands have reported their sums or, if there are no islands, more than half of
// the branches. An island counts only if it is still connected. Without that majority, this cluster may be the one that is cut off, and
// then no follower must be excluded.
func (r *Room) hasMajorityReported(c *part.Context, n *pendingSum) bool {
	var all, reported [2]int // branches and islands
	for _, name := range n.Asked {
		p := r.Followers[name]
		if !p.isCounted() {
			continue
		}
		kind := min(p.Origin, 1)
		all[kind]++
		if isThere := p.Origin == 0 || describeIsland(name, p).IsConnected(c.At); isThere && slices.Contains(n.From, name) {
			reported[kind]++
		}
	}

	kind := min(all[1], 1)
	return 2*reported[kind] > all[kind]
}

// retryOrTimeOutSums retries requests, and excludes the followers that have timed out. It counts its own runs (beats), not elapsed time: if
// this cluster stalls, the sums that are in flight must not time out.
func (r *Room) retryOrTimeOutSums(c *part.Context) {
	r.WaitingSince = time.Time{}
	r.WaitsFor = ""
	if r.location.isBranch() {
		return
	}

	retriesLeft := maxChunks.Value() / 4 // if the retries overflowed the log, a follower would miss them too, and so for ever
	eachPendingSum(c, func(n *pendingSum) {
		if c.At.Before(n.dueAt()) {
			return
		}

		n.Beats++
		r.handleSilentFollowers(c, n)
		if r.finishSumIfComplete(c, n) || n.Beats < repeatEveryBeats {
			return
		}
		r.WaitingSince = cmp.Or(r.WaitingSince, n.dueAt())
		r.WaitsFor = strings.Join(r.awaitedFollowers(n), ", ")
		if n.Beats%repeatEveryBeats == 0 && retriesLeft > 0 {
			retriesLeft--
			n.Request.Except = n.From
			r.appendLogEntry(c, logEntry{Steps: []step{{Count: &n.Request}}})
		}
	})
}

// maxScanBeats is how many beats (1 s each) one page of a scan waits for a follower that is reachable but stuck. It is below the 30 s after
// which the deferred call that asked for the page is aborted.
const maxScanBeats = 25

// handleSilentFollowers treats the followers that a sum cannot reach as an outage. A scan leaves them out instead, and includes those that
// the game has excluded from sums: a scan serves an export, which must neither change a show nor depend on it.
func (r *Room) handleSilentFollowers(c *part.Context, n *pendingSum) {
	if n.Request.isScan() {
		n.Asked = slices.DeleteFunc(n.Asked, func(name string) bool {
			return r.mayScanSkip(name) && (n.Beats > maxScanBeats || r.isUnreachable(c, name))
		})
		return
	}

	for _, name := range r.awaitedFollowers(n) {
		if r.isUnreachable(c, name) {
			r.Followers[name].StoppedUntil = c.At.Add(reportTTL)
		}
	}
	if r.hasMajorityReported(c, n) {
		n.Waited++
		r.excludeTimedOutFollowers(c, n)
	}
}

// mayScanSkip reports whether a scan may continue without a follower. As in a plain room, it waits for the players of its own cluster,
// unless the game accepts partial results.
func (r *Room) mayScanSkip(name string) bool {
	return r.Followers[name].Origin != 0 || r.innerCaps.TallyTimeout > 0
}

// isUnreachable reports whether the named follower is an island whose bridge is out of contact, or a branch that no node runs. A follower
// that is merely slow is reachable.
func (r *Room) isUnreachable(c *part.Context, name string) bool {
	if p := r.Followers[name]; p.Origin != 0 {
		return !describeIsland(name, p).IsConnected(c.At)
	}
	owner := c.Cluster.Locate(part.Address{Topic: name})
	return owner == ""
}

// excludeTimedOutFollowers stops waiting for the followers that cannot be reached. Only the game can exclude a follower that is merely
// slow. Otherwise players who have answered wrongly could slow their branch down, so that the question does not count against them.
func (r *Room) excludeTimedOutFollowers(c *part.Context, n *pendingSum) {
	waited := time.Duration(n.Waited) * beatInterval
	for _, name := range r.awaitedFollowers(n) {
		p := r.Followers[name]
		timeout := r.innerCaps.TallyTimeout
		p.IsExcluded = timeout > 0 && waited > timeout && c.At.Sub(p.Seen) > max(timeout, 2*reportTTL)
	}
}

// finishSumIfComplete finishes a sum that waits for nobody, and records which followers are missing. Otherwise it saves the sum.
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
	r.WaitingSince = time.Time{} // the next beat finds the other sums
	r.WaitsFor = ""
	c.Outcome().FlushFirst = c.Outcome().FlushFirst || !n.Request.IsPeek // as in a room without branches
	if r.isClosing() {
		return
	}
	if !n.Request.IsPeek {
		part.UsedRounds{Entries: c.Entries}.Add(c.At, n.Request.Round)
	}
	if r.isLeadOfRoomTree() {
		r.TotalMembers = r.countSubtreeMembers(c)
		logEnd := r.EntryLog.endPosition()
		r.runGameHandler(c, func() { r.inner.OnTally(c, n.Request.tallyRequest(), n.Tally, n.Missing) })
		if !n.Request.IsPeek && logEnd == r.EntryLog.endPosition() { // any entry tells the followers that the round is over
			r.appendLogEntry(c, logEntry{})
		}
		return
	}
	r.queueReportToParent(c, report{Sum: &n.roundSum})
	if !n.Request.IsPeek {
		saveToTable(c, lastTable, "sum", n.roundSum)
		r.dropSettledSum(c) // the lead may have continued without this follower
	}
}

// IsLeftOutOfSum reports whether this context's player is missing from a sum over branches.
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
