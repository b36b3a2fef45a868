package room

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"time"

	"gamed/internal/entity"
	"gamed/internal/entity/tally"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/retry"
	"gamed/internal/sched"
	"gamed/internal/shard"
)

// collector gathers the results of a room's rounds. A round is one count over the room's players, such as the answers to a question. Each
// node adds up its own players, and the collector merges these sums, retrying until the total is complete. It does not decide when a round
// ends: the room's play clock, which stops during outages, does that and then calls start.
type collector struct {
	room    *Entity
	byRound map[string]*tallyCollection
	closed  closedRounds
}

// tallyCollection is the progress of merging the nodes' counts for one round (such as the answers to a question). It is complete when the
// total contains the players of every partition exactly once.
type tallyCollection struct {
	attempt   uint64
	term      uint64 // the OwnerTerm of the table by which all nodes were asked
	covered   shard.PartitionSet
	sum       part.Tally
	leftOut   shard.PartitionSet // partitions hit by an outage, whose players the game must not score with this sum
	replies   int
	startedAt time.Time
	timeout   time.Duration // the time that the nodes have for their replies
	timer     retry.Timer   // when to retry with all nodes, unless the sum is complete

	failedAt time.Time // see Status; both fields outlive an attempt
	waitsFor string
}

// How long a room waits for the nodes to report their players' counts before it asks them again.
const (
	collectTimeout    = time.Second // for the first attempt; doubles after an attempt times out
	maxCollectTimeout = 32 * time.Second
	collectRetryDelay = 100 * time.Millisecond // when a node has a different table, or a partition is being moved
)

// attemptGap is the distance between the attempt numbers of a room's owner and those of its successor. The successor may not know the last
// number of the old owner, so it skips far ahead.
const attemptGap = 1 << 32

func (co *collector) isEmpty() bool { return len(co.byRound) == 0 }

func (co *collector) attempt(round string, number uint64) tally.Attempt {
	return tally.Attempt{Topic: co.room.topic, Room: co.room.incarnation.current, Round: round, Number: number}
}

// add registers a round (one count over the room's players) whose counts the nodes have not been asked for yet. The request is due at
// dueAt.
func (co *collector) add(round string, dueAt time.Time) {
	if co.byRound == nil {
		co.byRound = map[string]*tallyCollection{}
	}
	co.byRound[round] = &tallyCollection{}
	co.byRound[round].timer.Set(dueAt)
}

// clear abandons all collections.
func (co *collector) clear() { *co = collector{room: co.room} }

func (co *collector) schedule(w retry.Waker) {
	for _, c := range sched.Range(co.byRound) {
		c.timer.Schedule(w)
	}
}

// reportWaits calls report for each count that is being collected from the nodes, with the time since which it has been overdue and the
// nodes or partitions that are missing. The time is zero if the count is not overdue.
func (co *collector) reportWaits(report func(since time.Time, waitsFor string)) {
	for _, c := range sched.Range(co.byRound) {
		report(c.failedAt, c.waitsFor)
	}
}

// collectOrPeek collects the players' counts for a round (such as the answers to a question) from all nodes. A peek, which reads the counts
// and leaves the round open, begins at once. A collection that closes the round first waits until the play clock has ruled out an outage,
// see stoppage.Clock.Confirm. Example: Ann answers a question in time, but the node that owns her is paused, or died a moment ago. Her
// answer still has to count.
func (r *Entity) collectOrPeek(w *shard.Worker, round string) {
	if _, isPeek := part.Peeked(round); isPeek {
		r.collector.start(w, round)
		return
	}
	r.openRound(w, round, 0)
	r.shortenRound(w, round, 0)
}

// start begins to collect a round, unless that is in progress.
func (co *collector) start(w *shard.Worker, round string) {
	if co.byRound[round] == nil {
		co.add(round, w.Now())
		co.room.dirty |= dirtyRounds
		co.request(w, round, collectTimeout)
	}
}

// restart is like start, for a round whose deadline has changed. It discards the counts that the nodes reported for the canceled deadline.
func (co *collector) restart(w *shard.Worker, round string) {
	delete(co.byRound, round)
	co.start(w, round)
}

// request begins a new attempt: it asks every node for its players' counts in a round (such as the answers to a question). When a node is
// first asked, it stops accepting additions to these counts. If an attempt times out, its replies are discarded and all nodes are asked
// again.
func (co *collector) request(w *shard.Worker, round string, timeout time.Duration) {
	r := co.room
	r.lastAttempt++
	c := co.byRound[round]
	t := r.deps.Replica.Router.Table()
	*c = tallyCollection{attempt: r.lastAttempt, term: t.OwnerTerm, startedAt: w.Now(), timeout: timeout,
		failedAt: c.failedAt, waitsFor: c.waitsFor}
	c.timer.Set(w.Now().Add(timeout))

	for _, n := range t.Nodes {
		m := tally.Collect{Attempt: co.attempt(round, c.attempt), Wait: timeout - timeout/10}
		if cd := r.findRound(round); cd != nil {
			m.CutOff = cd.CutOffMS()
		}
		m.Notice = r.standing.number
		r.Outbox.ToNode(n, envelope.Pack("", &m))
	}
}

// retry asks the nodes for their counts again, for the collections that are due or, with includeNotDue, for all. First it resends the state
// that the room publishes to its players (game.Standing). A player's node may have died or changed with that message in flight, or before
// the player's additions to the counts were replicated. The game's per-player code can then repair the loss before counting ends.
func (co *collector) retry(w *shard.Worker, includeNotDue bool) {
	if co.isEmpty() { // sorting allocates, and this runs on every tick
		return
	}

	r := co.room
	for _, round := range slices.Sorted(maps.Keys(co.byRound)) {
		c := co.byRound[round]
		if c == nil || !includeNotDue && c.timer.IsWaiting(w.Now()) {
			continue
		}
		if c.timeout > 0 { // otherwise this owner has not asked yet
			c.failedAt = cmp.Or(c.failedAt, w.Now())
			c.waitsFor = describeMissingPartitions(&c.covered, r.deps.Replica.Router.Table())
		}
		for _, n := range r.deps.Replica.Router.Table().Nodes {
			r.Outbox.ToNode(n, envelope.Pack("", new(tally.Reopen(co.attempt(round, r.lastAttempt+1)))))
		}

		if _, isPeek := part.Peeked(round); isPeek {
			r.standing.resend(w)
		} else {
			r.standing.republish(w)
		}

		// The play clock has not confirmed yet that the time for answers is over, for example on a new owner, and players who reconnect may have
		// to resend their answers. The clock restarts the collection later.
		if cd := r.findRound(round); cd != nil && !cd.IsExpired() {
			delete(co.byRound, round)
			continue
		}

		timeout := max(c.timeout, collectTimeout)
		if c.timeout > 0 && w.Now().Sub(c.startedAt) >= c.timeout {
			timeout = retry.Backoff{Min: collectTimeout, Max: maxCollectTimeout}.Next(timeout)
		}
		co.request(w, round, timeout)
	}
}

// merge adds the counts that one node has reported to the total. It ignores counts that are based on another partition table than the
// room's, because a player could then be counted twice or not at all.
func (co *collector) merge(w *shard.Worker, m *tally.Tallied) {
	r := co.room
	round := m.Attempt.Round
	c := co.byRound[round]
	if c == nil || m.Attempt != co.attempt(round, c.attempt) || r.Quarantine.Remaining(w.Now()) > 0 {
		return
	}
	if cd := r.findRound(round); cd != nil && !cd.IsExpired() { // an outage has canceled the cut-off
		return
	}
	if m.OwnerTerm != c.term || r.deps.Replica.Router.Table().OwnerTerm != c.term {
		c.timer.SetIfEarlier(w.Now().Add(collectRetryDelay))
		return
	}
	if c.covered.Overlaps(&m.Covers) {
		return
	}

	c.covered.AddAll(&m.Covers)
	c.sum.Merge(m.Sum)
	c.replies++

	if !co.isComplete(w.Now(), c) {
		if c.replies >= len(r.deps.Replica.Router.Table().Nodes) { // the missing partitions are being moved, or have no owner
			c.timer.SetIfEarlier(w.Now().Add(collectRetryDelay))
		}
		return
	}

	co.finish(w, round, c)
}

// finish passes the complete counts of a round (such as the answers to a question) to the game. If the round is closed, the game's output,
// such as the correct answer, is sent only once a power failure cannot reopen the round.
func (co *collector) finish(w *shard.Worker, round string, c *tallyCollection) {
	r := co.room
	delete(co.byRound, round)
	r.dirty |= dirtyRounds
	cd := r.findRound(round)
	if cd != nil {
		c.sum.Stoppage = cd.Stoppage
		c.leftOut.AddAll(&cd.Excused)
		r.removeCountdown(cd.Key)
		r.Outbox.FlushFirst()
	}

	missing := part.Uncounted{Players: c.sum.Failed}
	if !c.leftOut.Empty() {
		missing.Partitions = c.leftOut[:]
	}
	for partition := range c.leftOut.All {
		missing.Players += r.members.countByPartition.Get(partition)
	}

	if r.Invoke(w, r.game, part.Handler{Kind: part.OnTally}, func(ctx *part.Context) { r.game.Room.Collected(ctx, round, c.sum, missing) }) {
		if cd != nil {
			co.closed.add(r.clusterTime(w), co.attempt(round, c.attempt))
			co.closed[len(co.closed)-1:].announce(r.clusterTime(w), r)
		}
		return
	}

	// The game's handler has not taken the counts, so they may be collected again.
	co.add(round, w.Now().Add(entity.RetryEvery))
	if cd != nil {
		r.clock.PutBack(cd)
	}
}

// isComplete reports whether the collected counts can go to the game now. They can if they cover the players of all partitions. A game with
// a TallyTimeout also gets counts that are missing only partitions without an owner, and learns who was not counted. A node that is merely
// slow is always waited for.
func (co *collector) isComplete(now time.Time, c *tallyCollection) bool {
	r := co.room
	ownerless := r.ownerless.update(now, r.deps.Replica.Router.Table(), &r.members)
	for p := range uint16(shard.Partitions) {
		if !c.covered.Has(p) && !ownerless.Has(p) {
			return false
		}
	}

	c.leftOut = ownerless
	timeout := co.ownerlessTimeout()
	return ownerless.Empty() || timeout > 0 && now.Sub(r.ownerless.since) >= timeout
}

// ownerlessTimeout returns how long the collector waits for the counts of players whose partitions have no owner. 0 means forever.
func (co *collector) ownerlessTimeout() time.Duration {
	if co.room.game != nil {
		return co.room.game.Caps.TallyTimeout
	}
	return 0
}

// load restores the counts (rounds) that the room's previous owner had not finished collecting from the nodes. They are due at once.
func (co *collector) load(w *shard.Worker, section []byte) {
	if section == nil {
		return
	}

	r := co.room
	var stored storedRounds
	err := envelope.Unmarshal(section, &stored)
	rounds, listErr := envelope.Items[string](stored.Rounds)
	closed, closedErr := envelope.Items[closedRound](stored.Closed)
	co.closed = closed
	if err = errors.Join(err, listErr, closedErr); err != nil {
		r.deps.Log.Error("dropped corrupt rounds during restore", "key", r.Key, "err", err)
	}

	r.lastAttempt = stored.Attempt + attemptGap
	r.dirty |= dirtyRounds
	for _, round := range append(rounds, r.roundsWithoutTimeLeft()...) {
		if _, isPeek := part.Peeked(round); !isPeek { // the clock begins the collection again, see retry
			r.openRound(w, round, 0)
		}
		co.add(round, w.Now())
	}
}

type storedRounds struct {
	Attempt uint64 `msgpack:"attempt"` // the number of the last attempt
	Rounds  []byte `msgpack:"rounds"`  // the names of the rounds being collected, see envelope.Items
	Closed  []byte `msgpack:"closed"`  // a list of closedRound
}

func (co *collector) encode() []byte {
	stored := storedRounds{Attempt: co.room.lastAttempt}
	for round := range sched.Range(co.byRound) {
		stored.Rounds = envelope.AppendItem(stored.Rounds, round)
	}
	for _, round := range co.closed {
		stored.Closed = envelope.AppendItem(stored.Closed, &round)
	}
	return envelope.Marshal(&stored)
}
