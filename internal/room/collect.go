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

// collect is the collection of one round's sum from all nodes. It is complete when the sum contains every partition exactly once.
type collect struct {
	attempt uint64
	term    uint64 // the OwnerTerm of the table by which all nodes were asked
	have    shard.PartitionSet
	sum     part.Tally
	missing part.Uncounted
	answers int
	begun   time.Time
	wait    time.Duration // the time that the nodes have for their answers
	again   time.Time     // when to ask all nodes again, unless the sum is complete
	settle  time.Time     // until then the home waits for calls that are on their way; zero: it does not wait any more

	failedAt time.Time // see Status; both fields outlive an attempt
	lacked   string
}

// How long a home waits for the nodes' sums before it asks again.
const (
	collectEvery = time.Second // for the first attempt; if an attempt took its whole time, the next one may take twice as long
	collectMost  = 32 * time.Second
	collectSoon  = 100 * time.Millisecond // when a node has another table, or a partition is being moved
)

// attemptsApart is the distance between the attempt numbers of a home and those of its successor. The successor may not know the last
// number of the old home, so it goes on far behind it.
const attemptsApart = 1 << 32

func (h *Entity) collect(w *shard.Worker, round string) {
	if h.rounds == nil {
		h.rounds = map[string]*collect{}
	}
	if h.rounds[round] == nil {
		h.rounds[round] = &collect{settle: w.Now().Add(settleMost)}
		h.dirty |= dirtyRounds
		h.settling(w, round)
	}
}

// settleMost is the longest time that a round waits for late calls. Example: Ann answers a question in time, but the node that owns her is
// paused, or died a moment ago. Her gateway has the call, and no owner has answered it. Her answer still has to count.
const settleMost = 5 * time.Second

// settling asks all nodes whether their sockets have such open calls. A node answers when there are none. When all have answered, the home
// asks for the sum.
func (h *Entity) settling(w *shard.Worker, round string) {
	h.attempt++
	c, t := h.rounds[round], h.deps.Replica.Router.Table()
	*c = collect{attempt: h.attempt, term: t.OwnerTerm, settle: c.settle, again: earlier(c.settle, w.Now().Add(collectEvery))}
	for _, n := range t.Nodes {
		h.Outbox.ToNode(n, envelope.Pack("", &tally.Settle{Attempt: h.attemptAt(round), Wait: collectEvery}))
	}
}

func (h *Entity) attemptAt(round string) tally.Attempt {
	return tally.Attempt{Topic: h.topic, Round: round, Number: h.attempt}
}

// settled counts the nodes that have no such call.
func (h *Entity) settled(w *shard.Worker, m *tally.Settled) {
	c := h.rounds[m.Round]
	if c == nil || c.attempt != m.Number || c.settle.IsZero() {
		return
	}
	if t := h.deps.Replica.Router.Table(); t.OwnerTerm != c.term {
		c.again = earlier(c.again, w.Now()) // a node has left or joined, so all are asked again
	} else if c.answers++; c.answers == len(t.Nodes) {
		h.ask(w, m.Round, collectEvery)
	}
}

// ask begins a new attempt: it asks every node for its sum. A node closes the round when it is asked for the first time. If an attempt is
// not complete in time, its sums are thrown away and all nodes are asked again.
func (h *Entity) ask(w *shard.Worker, round string, wait time.Duration) {
	h.attempt++
	c, t := h.rounds[round], h.deps.Replica.Router.Table()
	*c = collect{attempt: h.attempt, term: t.OwnerTerm, begun: w.Now(), wait: wait, again: w.Now().Add(wait), failedAt: c.failedAt,
		lacked: c.lacked}

	hear := h.owners(t)
	for _, n := range t.Nodes {
		m := tally.Collect{Attempt: h.attemptAt(round), Wait: wait - wait/10}
		if hear[n] {
			m.Notice = h.notices.last
		}
		h.Outbox.ToNode(n, envelope.Pack("", &m))
	}
}

// askAgain begins another attempt for the rounds that are due, or for all rounds. First it sends the room's notices again. The reason: a
// player's owner may have died or moved with a notice on its way, or with additions that had no copy. The player part can then make up for
// it before the round closes.
func (h *Entity) askAgain(w *shard.Worker, all bool) {
	if len(h.rounds) == 0 { // sorting allocates, and each tick comes here
		return
	}

	told := false
	for _, round := range slices.Sorted(maps.Keys(h.rounds)) {
		c := h.rounds[round]
		if c == nil || !all && c.again.After(w.Now()) {
			continue
		}
		if c.settle.After(w.Now()) {
			h.settling(w, round)
			continue
		}
		if !c.settle.IsZero() { // no node was asked for a sum yet
			h.ask(w, round, collectEvery)
			continue
		}
		if c.wait > 0 { // otherwise this home has not asked yet
			c.failedAt, c.lacked = cmp.Or(c.failedAt, w.Now()), lacks(&c.have, h.deps.Replica.Router.Table())
		}
		if !told {
			h.retell(w.Now())
			told = true
		}
		for _, n := range h.deps.Replica.Router.Table().Nodes {
			h.Outbox.ToNode(n, envelope.Pack("", &tally.Reopen{Topic: h.topic, Round: round, Number: h.attempt + 1}))
		}

		entity.Invoke(&h.Runtime, w, h.game, func(r part.Reteller, ctx *part.Context) { r.Retell(ctx, round) })
		wait := max(c.wait, collectEvery)
		if c.wait > 0 && w.Now().Sub(c.begun) >= c.wait {
			wait = min(2*wait, collectMost)
		}
		h.ask(w, round, wait)
	}
}

// tallied handles a node's sum. Only sums by the home's own table count each player exactly once, so others are not used.
func (h *Entity) tallied(w *shard.Worker, m *tally.Tallied) {
	round := m.Attempt.Round
	c := h.rounds[round]
	if c == nil || c.attempt != m.Attempt.Number || h.Quarantine.Left(w.Now()) > 0 {
		return
	}
	if m.OwnerTerm != c.term || h.deps.Replica.Router.Table().OwnerTerm != c.term {
		c.again = earlier(c.again, w.Now().Add(collectSoon))
		return
	}
	if c.have.Overlaps(&m.Covers) {
		return
	}

	c.have.AddAll(&m.Covers)
	c.sum.Merge(m.Sum)
	c.answers++

	if !h.isComplete(w.Now(), c) {
		if c.answers >= len(h.deps.Replica.Router.Table().Nodes) { // the missing partitions are being moved, or have no owner
			c.again = earlier(c.again, w.Now().Add(collectSoon))
		}
		return
	}

	delete(h.rounds, round)
	h.dirty |= dirtyRounds
	done := entity.Invoke(&h.Runtime, w, h.game, func(r part.Collected, ctx *part.Context) { r.Collected(ctx, round, c.sum, c.missing) })
	if !done { // the game has not heard the sum, so another attempt may replace it
		h.rounds[round] = &collect{again: w.Now().Add(entity.RetryEvery)}
	}
}

// isComplete reports whether the game gets the sum now. It does if the sum has all partitions. An impatient game also gets a sum that lacks
// only partitions without an owner, and learns who was not counted. A node that is merely slow is always waited for.
func (h *Entity) isComplete(now time.Time, c *collect) bool {
	var silent shard.PartitionSet
	members := 0
	for p := range uint16(shard.Partitions) {
		if c.have.Has(p) {
			continue
		}
		if _, hasOwner := h.deps.Replica.Router.Table().OwnerOf(p); hasOwner {
			return false
		}
		silent.Add(p)
		members += h.members.parts[p]
	}

	if silent.Empty() {
		h.silentSince = time.Time{}
		return true
	}
	if h.silentSince.IsZero() {
		h.silentSince = now
	}
	if patience := h.patience(); patience == 0 || now.Sub(h.silentSince) < patience {
		return false
	}

	c.missing = part.Uncounted{Players: members, Partitions: silent[:]}
	return true
}

func (h *Entity) patience() time.Duration {
	if h.game != nil {
		if r, ok := h.game.Impl.(part.Impatient); ok {
			return r.Patience()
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
