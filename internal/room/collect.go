package room

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"time"

	"gamed/internal/base/retry"
	"gamed/internal/base/sched"
	"gamed/internal/entity"
	"gamed/internal/entity/stoppage"
	"gamed/internal/entity/tally"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/internal/shard/resend"
)

// collector collects the sums of a room's rounds from all nodes, and retries until each is complete. It does not decide when a round
// ends: the play clock does, and then calls start.
type collector struct {
	room    *Entity
	running map[part.TallyRequest]*tallyCollection
	closed  closedRounds
}

// tallyCollection is the collection of one round's sum from all nodes. It is complete when the sum contains every partition exactly once.
type tallyCollection struct {
	attempt uint64
	term    uint64 // the OwnerTerm of the table by which all nodes were asked
	covered shard.PartitionSet
	sum     part.Tally
	leftOut shard.PartitionSet // partitions hit by an outage, whose players the game must not score with this sum
	replies int
	timer   resend.Timer // when to retry with all nodes, unless the sum is complete

	failedAt time.Time // when an attempt first timed out; both fields outlive an attempt
	waitsFor string
}

// collectRetryDelay applies when a node has a different table, or a partition is being moved.
const collectRetryDelay = 100 * time.Millisecond

// attemptGap is the distance between the attempt numbers of a room's owner and those of its successor. The successor may not know the last
// number of the old owner, so it skips far ahead.
const attemptGap = 1 << 32

func (co *collector) isEmpty() bool { return len(co.running) == 0 }

func (co *collector) attempt(request part.TallyRequest, number uint64) tally.Attempt {
	return tally.Attempt{Topic: co.room.topic, Room: co.room.incarnation.current, TallyRequest: request, Number: number}
}

// countdown returns the countdown of the round that a request closes, or nil.
func (co *collector) countdown(request part.TallyRequest) *stoppage.Countdown {
	if !request.IsFinal() {
		return nil
	}
	return co.room.findRound(request.Round)
}

// compareRequests orders retries, so that gametest is deterministic.
func compareRequests(a, b part.TallyRequest) int {
	return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Round, b.Round), cmp.Compare(a.Query.Event, b.Query.Event),
		cmp.Compare(a.Query.Arg, b.Query.Arg), cmp.Compare(a.Query.From, b.Query.From), cmp.Compare(a.Query.To, b.Query.To))
}

// add registers a request that the nodes have not got yet. It is due at dueAt.
func (co *collector) add(request part.TallyRequest, dueAt time.Time) {
	if co.running == nil {
		co.running = map[part.TallyRequest]*tallyCollection{}
	}
	co.running[request] = &tallyCollection{}
	co.running[request].timer.Set(dueAt)
}

func (co *collector) path() resend.Path { return co.room.Sender().ToAll(envelope.Collect) }

// clear abandons all collections.
func (co *collector) clear() { *co = collector{room: co.room} }

func (co *collector) schedule(w retry.Waker) {
	for _, c := range sched.Range(co.running) {
		c.timer.Schedule(w)
	}
}

// reportWaits reports since when each collection has been overdue, and what it waits for. The time is zero if it is not overdue.
func (co *collector) reportWaits(report func(since time.Time, waitsFor string)) {
	for _, c := range sched.Range(co.running) {
		report(c.failedAt, c.waitsFor)
	}
}

// collect executes a game's request. One that only reads begins at once. One that closes a round first waits until the play clock has ruled
// out an outage, see stoppage.Clock.Confirm. Example: Ann answers a question in time, but the node that owns her is paused, or died a
// moment ago. Her answer still has to count.
func (r *Entity) collect(w *shard.Worker, request part.TallyRequest) {
	if !request.IsFinal() {
		r.collector.start(w, request)
		return
	}
	r.openRound(w, request.Round, 0)
	r.shortenRound(w, request.Round, 0)
}

// start begins to collect a tally, unless that is in progress.
func (co *collector) start(w *shard.Worker, request part.TallyRequest) {
	if co.running[request] == nil {
		co.add(request, w.Now())
		co.room.dirty |= dirtyRounds
		co.ask(w, request)
	}
}

// restart is like start, for a round with a new closing time. It discards the sums that were collected under a canceled closing time.
func (co *collector) restart(w *shard.Worker, request part.TallyRequest) {
	delete(co.running, request)
	co.start(w, request)
}

// ask begins a new attempt: it asks every node for its sum of a round. When a node is first asked, it stops accepting additions to these
// counts. If an attempt is lost, its replies are discarded and all nodes are asked again.
func (co *collector) ask(w *shard.Worker, request part.TallyRequest) {
	r := co.room
	r.lastAttempt++
	c := co.running[request]
	t := r.deps.Replica.Router.Table()
	*c = tallyCollection{attempt: r.lastAttempt, term: t.OwnerTerm, timer: c.timer, failedAt: c.failedAt, waitsFor: c.waitsFor}
	c.timer.Sent(w.Now(), resend.Background, co.path())

	for _, n := range t.Nodes {
		co.askNode(n, request)
	}
}

func (co *collector) askNode(node envelope.NodeID, request part.TallyRequest) {
	m := tally.Collect{Attempt: co.attempt(request, co.running[request].attempt), Standing: co.room.standing.number}
	if cd := co.countdown(request); cd != nil {
		m.ClosingTime = cd.ClosingTimeMS()
	}
	co.room.Outbox.ToNode(node, envelope.Pack("", &m))
}

// remindLateNodes continues the attempt of a scan with the nodes that have not replied, and reports whether there are any. A scan can take
// minutes. If each retry discarded the sums, two slow nodes might never finish within the same attempt.
func (co *collector) remindLateNodes(w *shard.Worker, request part.TallyRequest) (hasAny bool) {
	c := co.running[request]
	t := co.room.deps.Replica.Router.Table()
	if request.Kind != part.TallyScan || c.term != t.OwnerTerm {
		return false
	}

	for _, n := range t.Nodes {
		if owned := t.OwnedBy(n); !owned.Empty() && !owned.Overlaps(&c.covered) {
			co.askNode(n, request)
			hasAny = true
		}
	}
	if hasAny {
		c.timer.Sent(w.Now(), resend.Background, co.path())
	}
	return hasAny
}

// retry begins another attempt for the rounds that are due, or for all rounds. First it resends the standing, because a player's node may
// have died or changed with that message in flight, or with additions to the sum that were not replicated. The player part can then repair
// the loss before the round closes.
func (co *collector) retry(w *shard.Worker, includeNotDue bool) {
	if co.isEmpty() { // sorting allocates, and this runs on every tick
		return
	}

	r := co.room
	for _, request := range slices.SortedFunc(maps.Keys(co.running), compareRequests) {
		c := co.running[request]
		if c == nil {
			continue
		}
		isLost := c.timer.IsInFlight() && c.timer.IsDue(w.Now(), co.path())
		isDue := includeNotDue || c.timer.IsDue(w.Now(), co.path())
		if c.attempt != 0 && (isDue || c.timer.IsOverdue()) {
			c.failedAt = cmp.Or(c.failedAt, w.Now())
			c.waitsFor = describeMissingPartitions(&c.covered, r.deps.Replica.Router.Table())
		}
		if !isDue {
			continue
		}

		if request.IsFinal() {
			for _, n := range r.deps.Replica.Router.Table().Nodes {
				r.Outbox.ToNode(n, envelope.Pack("", new(tally.Reopen(co.attempt(request, r.lastAttempt+1)))))
			}
			r.standing.republish(w)
		} else {
			r.standing.resend(w)
		}

		// The play clock has not confirmed the end of the round yet, for example on a new owner, and players who reconnect may have to
		// resend their answers. The clock restarts the collection later.
		if cd := co.countdown(request); cd != nil && !cd.IsExpired() {
			delete(co.running, request)
			continue
		}

		if !isLost {
			c.timer.ResetBackoff()
		}
		if !isLost || !co.remindLateNodes(w, request) {
			co.ask(w, request)
		}
	}
}

// merge handles a node's sum. Only sums based on the same partition table as the room's count each player exactly once, so others are not
// used.
func (co *collector) merge(w *shard.Worker, m *tally.Tallied) {
	r := co.room
	request := m.Attempt.TallyRequest
	c := co.running[request]
	if c == nil || m.Attempt != co.attempt(request, c.attempt) || r.Quarantine.Remaining(w.Now()) > 0 {
		return
	}
	if cd := co.countdown(request); cd != nil && !cd.IsExpired() { // an outage has canceled the closing time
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

	co.finish(w, request, c)
}

// finish ends a collection. The game's output for a closed round, such as the correct answer, is sent only once a power failure cannot
// reopen the round.
func (co *collector) finish(w *shard.Worker, request part.TallyRequest, c *tallyCollection) {
	r := co.room
	delete(co.running, request)
	r.dirty |= dirtyRounds
	cd := co.countdown(request)
	if cd != nil {
		c.sum.Stoppage = cd.Stoppage
		c.leftOut.AddAll(&cd.Excused)
		r.removeCountdown(cd.Key)
		co.markUsed(r.clusterTime(w), request.Round)
		r.Outbox.FlushFirst()
	}

	missing := part.Uncounted{Players: c.sum.Failed}
	if !c.leftOut.Empty() {
		missing.Partitions = c.leftOut[:]
	}
	for partition := range c.leftOut.All {
		missing.Players += r.members.countByPartition.Get(partition)
	}

	handle := func(ctx *part.Context) { r.game.Room.OnTally(ctx, request, c.sum, missing) }
	if r.Invoke(w, r.game, part.Handler{Kind: part.OnTally}, handle) {
		if cd != nil {
			co.closed.add(r.clusterTime(w), co.attempt(request, c.attempt))
			co.closed[len(co.closed)-1:].announce(r.clusterTime(w), r)
		}
		return
	}

	// The game has not received the sum, so another attempt may replace it.
	co.add(request, w.Now().Add(entity.RetryEvery))
	if cd != nil {
		r.clock.PutBack(cd)
	}
}

// markUsed records that a round's name cannot be used again. A room with branches does that itself, once its sum is complete.
func (co *collector) markUsed(closedAt time.Time, round string) {
	if r := co.room; !r.game.Caps.IsBranched {
		part.UsedRounds{Entries: &r.entries}.Add(closedAt, round)
		r.entries.Commit(&r.local.Change)
	}
}

// isComplete reports whether the game gets the sum now. It does if the sum has all partitions. A game with a TallyTimeout also gets a sum
// that is missing only partitions without an owner, and learns who was not counted. A node that is merely slow is always waited for.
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

// ownerlessTimeout returns how long a sum waits for partitions without an owner. 0 means forever.
func (co *collector) ownerlessTimeout() time.Duration {
	if co.room.game != nil {
		return co.room.game.Caps.TallyTimeout
	}
	return 0
}

// load restores the rounds that the previous owner was collecting. They are due at once.
func (co *collector) load(w *shard.Worker, section []byte) {
	if section == nil {
		return
	}

	r := co.room
	var stored storedRounds
	err := envelope.Unmarshal(section, &stored)
	requests, listErr := stored.requests()
	closed, closedErr := envelope.Items[closedRound](stored.Closed)
	co.closed = closed
	for _, round := range closed { // gamed 0.2 stored only this list
		co.markUsed(time.Unix(round.At, 0), round.Attempt.Round)
	}
	if err = errors.Join(err, listErr, closedErr); err != nil {
		r.deps.Log.Error("dropped corrupt rounds during restore", "key", r.Key, "err", err)
	}

	r.lastAttempt = stored.Attempt + attemptGap
	r.dirty |= dirtyRounds
	for _, round := range r.roundsWithoutTimeLeft() {
		requests = append(requests, part.FinalTally(round))
	}
	for _, request := range requests {
		if request.IsFinal() { // the clock begins the collection again, see retry
			r.openRound(w, request.Round, 0)
		}
		co.add(request, w.Now())
	}
}

type storedRounds struct {
	Attempt    uint64 `msgpack:"attempt"`  // the number of the last attempt
	RequestsV2 []byte `msgpack:"rounds"`   // only read; see part.TallyRequestOfV2
	Closed     []byte `msgpack:"closed"`   // a list of closedRound
	Requests   []byte `msgpack:"requests"` // a list of the part.TallyRequest that are running
}

func (s *storedRounds) requests() ([]part.TallyRequest, error) {
	requests, err := envelope.Items[part.TallyRequest](s.Requests)
	old, oldErr := envelope.Items[string](s.RequestsV2)
	for _, stored := range old {
		requests = append(requests, part.TallyRequestOfV2(stored))
	}
	return requests, errors.Join(err, oldErr)
}

func (co *collector) encode() []byte {
	stored := storedRounds{Attempt: co.room.lastAttempt}
	for request := range sched.Range(co.running) {
		stored.Requests = envelope.AppendItem(stored.Requests, &request)
	}
	for _, round := range co.closed {
		stored.Closed = envelope.AppendItem(stored.Closed, &round)
	}
	return envelope.Marshal(&stored)
}
