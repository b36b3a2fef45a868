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
	attempt        uint64
	term           uint64 // the OwnerTerm of the table by which all nodes were asked
	covered        shard.PartitionSet
	sum            part.Tally
	missing        part.Uncounted
	replies        int
	startedAt      time.Time
	timeout        time.Duration // the time that the nodes have for their answers
	retryAt        time.Time     // when to ask all nodes again, unless the sum is complete
	settleDeadline time.Time     // until then the room waits for calls that are on their way; zero: it does not wait any more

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

func (r *Entity) startTallyCollection(w *shard.Worker, round string) {
	if r.tallyCollections == nil {
		r.tallyCollections = map[string]*tallyCollection{}
	}
	if r.tallyCollections[round] == nil {
		r.tallyCollections[round] = &tallyCollection{settleDeadline: w.Now().Add(settleTimeout)}
		r.dirty |= dirtyRounds
		r.askNodesToAwaitLateCalls(w, round)
	}
}

// settleTimeout is the longest time that a round waits for late calls. Example: Ann answers a question in time, but the node that owns her
// is paused, or died a moment ago. Her gateway has the call, and no owner has answered it. Her answer still has to count.
const settleTimeout = 5 * time.Second

// askNodesToAwaitLateCalls asks all nodes whether their sockets have late calls that are still open, see settleTimeout. A node answers when
// there are none. When all have answered, the room asks for the sum.
func (r *Entity) askNodesToAwaitLateCalls(w *shard.Worker, tallyRound string) {
	r.lastAttempt++
	c := r.tallyCollections[tallyRound]
	t := r.deps.Replica.Router.Table()
	*c = tallyCollection{attempt: r.lastAttempt, term: t.OwnerTerm, settleDeadline: c.settleDeadline,
		retryAt: earlier(c.settleDeadline, w.Now().Add(collectTimeout))}
	for _, n := range t.Nodes {
		r.Outbox.ToNode(n, envelope.Pack("", &tally.Settle{Attempt: r.currentTallyAttempt(tallyRound), Wait: collectTimeout}))
	}
}

func (r *Entity) currentTallyAttempt(round string) tally.Attempt {
	return tally.Attempt{Topic: r.topic, Round: round, Number: r.lastAttempt}
}

// countNodeWithoutLateCalls counts the nodes that have no late call.
func (r *Entity) countNodeWithoutLateCalls(w *shard.Worker, m *tally.Settled) {
	c := r.tallyCollections[m.Round]
	if c == nil || c.attempt != m.Number || c.settleDeadline.IsZero() {
		return
	}

	t := r.deps.Replica.Router.Table()
	if t.OwnerTerm != c.term {
		c.retryAt = earlier(c.retryAt, w.Now()) // a node has left or joined, so all are asked again
		return
	}

	c.replies++
	if c.replies == len(t.Nodes) {
		r.requestTallySumsFromNodes(w, m.Round, collectTimeout)
	}
}

// requestTallySumsFromNodes begins a new attempt: it asks every node for its sum. A node closes the round when it is asked for the first
// time. If an attempt is not complete in time, its sums are thrown away and all nodes are asked again.
func (r *Entity) requestTallySumsFromNodes(w *shard.Worker, round string, timeout time.Duration) {
	r.lastAttempt++
	c := r.tallyCollections[round]
	t := r.deps.Replica.Router.Table()
	*c = tallyCollection{attempt: r.lastAttempt, term: t.OwnerTerm, startedAt: w.Now(), timeout: timeout, retryAt: w.Now().Add(timeout),
		failedAt: c.failedAt, waitsFor: c.waitsFor}

	ownsMembers := r.nodesOwningMembers(t)
	for _, n := range t.Nodes {
		m := tally.Collect{Attempt: r.currentTallyAttempt(round), Wait: timeout - timeout/10}
		if ownsMembers[n] {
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
		if c.settleDeadline.After(w.Now()) {
			r.askNodesToAwaitLateCalls(w, round)
			continue
		}
		if !c.settleDeadline.IsZero() { // no node was asked for a sum yet
			r.requestTallySumsFromNodes(w, round, collectTimeout)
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

		entity.Invoke(&r.Runtime, w, r.game, func(game part.Reteller, ctx *part.Context) { game.Retell(ctx, round) })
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

	delete(r.tallyCollections, round)
	r.dirty |= dirtyRounds
	done := entity.Invoke(&r.Runtime, w, r.game, func(game part.Collected, ctx *part.Context) { game.Collected(ctx, round, c.sum, c.missing) })
	if !done { // the game has not heard the sum, so another attempt may replace it
		r.tallyCollections[round] = &tallyCollection{retryAt: w.Now().Add(entity.RetryEvery)}
	}
}

// isTallyReadyForGame reports whether the game gets the sum now. It does if the sum has all partitions. A game that implements
// part.Impatient also gets a sum that lacks only partitions without an owner, and learns who was not counted. A node that is merely slow is
// always waited for.
func (r *Entity) isTallyReadyForGame(now time.Time, c *tallyCollection) bool {
	var ownerless shard.PartitionSet
	members := 0
	for p := range uint16(shard.Partitions) {
		if c.covered.Has(p) {
			continue
		}
		if _, hasOwner := r.deps.Replica.Router.Table().OwnerOf(p); hasOwner {
			return false
		}
		ownerless.Add(p)
		members += r.members.countByPartition[p]
	}

	if ownerless.Empty() {
		r.ownerlessSince = time.Time{}
		return true
	}
	if r.ownerlessSince.IsZero() {
		r.ownerlessSince = now
	}
	if timeout := r.tallyWaitForOwnerlessPartitions(); timeout == 0 || now.Sub(r.ownerlessSince) < timeout {
		return false
	}

	c.missing = part.Uncounted{Players: members, Partitions: ownerless[:]}
	return true
}

func (r *Entity) tallyWaitForOwnerlessPartitions() time.Duration {
	if r.game != nil {
		if game, ok := r.game.Impl.(part.Impatient); ok {
			return game.Patience()
		}
	}
	return 0
}

func earlier(a, b time.Time) time.Time {
	if b.Before(a) {
		return b
	}
	return a
}
