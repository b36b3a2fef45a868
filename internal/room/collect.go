package room

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"gamed/internal/entity"
	"gamed/internal/entity/tally"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard"
)

// tallyCollection is the collection of one round's sum from all nodes. It is complete when the sum contains every partition exactly once.
type tallyCollection struct {
	attempt   uint64
	term      uint64 // the OwnerTerm of the table by which all nodes were asked
	covered   shard.PartitionSet
	sum       part.Tally
	leftOut   shard.PartitionSet // the partitions whose players the game must not judge by this sum
	replies   int
	startedAt time.Time
	timeout   time.Duration // the time that the nodes have for their answers
	retryAt   time.Time     // when to ask all nodes again, unless the sum is complete

	failedAt time.Time // see Status; both fields outlive an attempt
	waitsFor string
}

// How long a room waits for the nodes' sums before it asks again.
const (
	collectTimeout    = time.Second // for the first attempt; if an attempt took its whole time, the next one may take twice as long
	maxCollectTimeout = 32 * time.Second
	collectRetryDelay = 100 * time.Millisecond // when a node has another table, or a partition is being moved
)

// attemptGap is the distance between the attempt numbers of a room's owner and those of its successor. The successor may not know the last
// number of the old owner, so it goes on far behind it.
const attemptGap = 1 << 32

// collectOrPeek begins a peek at once. A round that is to close first waits on the play clock, see stoppage.Clock.Confirm. Example: Ann
// answers a question in time, but the node that owns her is paused, or died a moment ago. Her answer still has to count.
func (r *Entity) collectOrPeek(w *shard.Worker, round string) {
	if _, isPeek := part.Peeked(round); isPeek {
		r.startTallyCollection(w, round)
		return
	}
	r.openRound(w, round, 0)
	r.shortenRound(w, round, 0)
}

func (r *Entity) startTallyCollection(w *shard.Worker, round string) {
	if r.tallyCollections == nil {
		r.tallyCollections = map[string]*tallyCollection{}
	}
	if r.tallyCollections[round] == nil {
		r.tallyCollections[round] = &tallyCollection{}
		r.dirty |= dirtyRounds
		r.requestTallySumsFromNodes(w, round, collectTimeout)
	}
}

func (r *Entity) currentTallyAttempt(round string) tally.Attempt {
	return tally.Attempt{Topic: r.topic, Round: round, Number: r.lastAttempt}
}

// requestTallySumsFromNodes begins a new attempt: it asks every node for its sum. A node closes the round when it is asked for the first
// time. If an attempt is not complete in time, its sums are thrown away and all nodes are asked again.
func (r *Entity) requestTallySumsFromNodes(w *shard.Worker, round string, timeout time.Duration) {
	r.lastAttempt++
	c := r.tallyCollections[round]
	t := r.deps.Replica.Router.Table()
	*c = tallyCollection{attempt: r.lastAttempt, term: t.OwnerTerm, startedAt: w.Now(), timeout: timeout, retryAt: w.Now().Add(timeout),
		failedAt: c.failedAt, waitsFor: c.waitsFor}

	getsNotices := r.nodesForNotices(t)
	for _, n := range t.Nodes {
		m := tally.Collect{Attempt: r.currentTallyAttempt(round), Wait: timeout - timeout/10}
		if getsNotices[n] {
			m.Notice = r.notices.lastNumber
		}
		r.Outbox.ToNode(n, envelope.Pack("", &m))
	}
}

// retryTallyCollections begins another attempt for the rounds that are due, or for all rounds. First it sends the room's notices again. The
// reason: a player's owner may have died or moved with a notice on its way, or with additions that had no copy. The player part can then
// make up for it before the round closes.
func (r *Entity) retryTallyCollections(w *shard.Worker, includeNotDue bool) {
	if len(r.tallyCollections) == 0 { // sorting allocates, and each tick comes here
		return
	}

	hasResentNotices := false
	for _, round := range slices.Sorted(maps.Keys(r.tallyCollections)) {
		c := r.tallyCollections[round]
		if c == nil || !includeNotDue && c.retryAt.After(w.Now()) {
			continue
		}
		if c.timeout > 0 { // otherwise this owner has not asked yet
			c.failedAt = cmp.Or(c.failedAt, w.Now())
			c.waitsFor = describeMissingPartitions(&c.covered, r.deps.Replica.Router.Table())
		}
		if !hasResentNotices {
			r.resendNotices(w.Now())
			hasResentNotices = true
		}
		for _, n := range r.deps.Replica.Router.Table().Nodes {
			r.Outbox.ToNode(n, envelope.Pack("", &tally.Reopen{Topic: r.topic, Round: round, Number: r.lastAttempt + 1}))
		}

		r.Invoke(w, r.game, func(ctx *part.Context) { r.game.Room.Retell(ctx, round) })

		// A new owner has not confirmed the round's end yet. And players who come back may have to send their answers again.
		if cd := r.findRound(round); cd != nil && (!cd.IsExpired || r.clock.IsAwaitingPlayers()) {
			delete(r.tallyCollections, round)
			r.clock.Reopen(r.clusterTime(w), cd)
			continue
		}

		timeout := max(c.timeout, collectTimeout)
		if c.timeout > 0 && w.Now().Sub(c.startedAt) >= c.timeout {
			timeout = min(2*timeout, maxCollectTimeout)
		}
		r.requestTallySumsFromNodes(w, round, timeout)
	}
}

// mergeNodeTallySum handles a node's sum. Only sums by the room's own table count each player exactly once, so others are not used.
func (r *Entity) mergeNodeTallySum(w *shard.Worker, m *tally.Tallied) {
	round := m.Attempt.Round
	c := r.tallyCollections[round]
	if c == nil || c.attempt != m.Attempt.Number || r.Quarantine.Remaining(w.Now()) > 0 {
		return
	}
	if m.OwnerTerm != c.term || r.deps.Replica.Router.Table().OwnerTerm != c.term {
		c.retryAt = earlier(c.retryAt, w.Now().Add(collectRetryDelay))
		return
	}
	if c.covered.Overlaps(&m.Covers) {
		return
	}

	c.covered.AddAll(&m.Covers)
	c.sum.Merge(m.Sum)
	c.replies++

	if !r.isTallyReadyForGame(w.Now(), c) {
		if c.replies >= len(r.deps.Replica.Router.Table().Nodes) { // the missing partitions are being moved, or have no owner
			c.retryAt = earlier(c.retryAt, w.Now().Add(collectRetryDelay))
		}
		return
	}

	r.giveSumToGame(w, round, c)
}

// giveSumToGame ends a collection. The game's answer to a closed round, such as a solution, leaves only when a power cut cannot open the
// round again.
func (r *Entity) giveSumToGame(w *shard.Worker, round string, c *tallyCollection) {
	delete(r.tallyCollections, round)
	r.dirty |= dirtyRounds
	cd := r.findRound(round)
	if cd != nil {
		c.sum.Stoppage = cd.Stoppage
		c.leftOut.AddAll(&cd.Excused)
		r.removeCountdown(cd.Key)
		r.Outbox.FlushFirst()
	}

	var missing part.Uncounted
	if !c.leftOut.Empty() {
		missing.Partitions = c.leftOut[:]
	}
	for partition := range c.leftOut.All {
		missing.Players += r.members.countByPartition[partition]
	}

	if r.Invoke(w, r.game, func(ctx *part.Context) { r.game.Room.Collected(ctx, round, c.sum, missing) }) {
		return
	}

	// The game has not heard the sum, so another attempt may replace it.
	r.tallyCollections[round] = &tallyCollection{retryAt: w.Now().Add(entity.RetryEvery)}
	if cd != nil {
		r.clock.PutBack(cd)
	}
}

// isTallyReadyForGame reports whether the game gets the sum now. It does if the sum has all partitions. A game with a
// TallyTimeout also gets a sum that lacks only partitions without an owner, and learns who was not counted. A node that is merely slow is
// always waited for.
func (r *Entity) isTallyReadyForGame(now time.Time, c *tallyCollection) bool {
	ownerless := r.trackOwnerlessPartitions(now)
	for p := range uint16(shard.Partitions) {
		if !c.covered.Has(p) && !ownerless.Has(p) {
			return false
		}
	}

	c.leftOut = ownerless
	timeout := r.tallyWaitForOwnerlessPartitions()
	return ownerless.Empty() || timeout > 0 && now.Sub(r.ownerlessSince) >= timeout
}

// trackOwnerlessPartitions returns the partitions without an owner, and notes since when there are any.
func (r *Entity) trackOwnerlessPartitions(now time.Time) (ownerless shard.PartitionSet) {
	table := r.deps.Replica.Router.Table()
	r.hasOwnerlessMembers = false
	for p := range uint16(shard.Partitions) {
		if table.Owner[p] == shard.None {
			ownerless.Add(p)
			r.hasOwnerlessMembers = r.hasOwnerlessMembers || r.members.countByPartition[p] > 0
		}
	}

	if ownerless.Empty() {
		r.ownerlessSince = time.Time{}
	} else {
		r.ownerlessSince = cmp.Or(r.ownerlessSince, now)
	}
	return ownerless
}

func (r *Entity) tallyWaitForOwnerlessPartitions() time.Duration {
	if r.game != nil {
		return r.game.Caps.TallyTimeout
	}
	return 0
}

func earlier(a, b time.Time) time.Time {
	if b.Before(a) {
		return b
	}
	return a
}
