package player

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"gamed/internal/entity/tally"
	"gamed/internal/part"
	"gamed/internal/replica"
	"gamed/internal/sched"
	"gamed/internal/shard"
	"gamed/internal/shard/actor"
	"gamed/internal/state"
	"gamed/protocol"
)

// tallyRoundKey names a round that the player added to. A round is one count over a room's players, such as the votes on one question.
type tallyRoundKey struct{ topic, round string }

// addition is an amount or a score that a handler adds to a round: a count over a room's players, such as the votes on one question.
type addition struct {
	tallyRoundKey
	slot   int
	amount int64
	score  *part.Scored // nil: the amount goes into the slot
}

// tallyContribution is everything that the player added to one count over a room's players, such as the votes on one question.
type tallyContribution struct {
	*tallyRoundKey // shared with other players, see Local.internRoundKey
	tally.Contribution
	usedAt uint64 // Unix seconds. Version 0.1 stored a small counter here instead
}

// What a player adds to a count over a room's players (a round) is persisted until the room has the total. These limits are for rounds that
// a game never closes.
const (
	maxContributions = 256 // across all topics
	contributionTTL  = 7 * 24 * time.Hour
)

// partServices implements part.Tallies and part.Membership for the player whose message the worker handles.
type partServices struct {
	player  *Entity
	now     time.Time
	awaited prerequisite // see park
}

// Add implements part.Tallies.
func (ps *partServices) Add(topic, round string, slot int, n int64) bool {
	key, ok := ps.resolveRound(topic, round)
	if !ok {
		return false
	}
	if !ps.player.local.Tallies.Add(ps.now, ps.tallyOrigin(), topic, key.round, slot, n) {
		ps.parkUnlessFinal(topic, round)
		return false
	}
	ps.player.local.additions = append(ps.player.local.additions, addition{tallyRoundKey: key, slot: slot, amount: n})
	return true
}

// Score implements part.Tallies.
func (ps *partServices) Score(topic, round string, s part.Scored) bool {
	key, ok := ps.resolveRound(topic, round)
	if !ok {
		return false
	}
	if !ps.player.local.Tallies.Score(ps.now, ps.tallyOrigin(), topic, key.round, s) {
		ps.parkUnlessFinal(topic, round)
		return false
	}
	ps.player.local.additions = append(ps.player.local.additions, addition{tallyRoundKey: key, score: &s})
	return true
}

// roomCheckTTL is how long a room's confirmation that it exists (see roomChecks) is trusted when the handler of a durable message (Deliver)
// adds to one of the room's counts. It exceeds the sender's retry delay, so that the retry finds the confirmation still valid.
const roomCheckTTL = 10 * time.Second

// resolveRound returns the key of a round (one count over a room's players). The key includes the room's incarnation, which tells apart
// successive rooms of one topic. It returns false if there is no room, or if the message has to wait until the room has confirmed that it
// still exists. A player who is not a member needs that confirmation, because only members are told when a room closes.
func (ps *partServices) resolveRound(topic, round string) (key tallyRoundKey, ok bool) {
	p := ps.player
	pt := p.findPart(topic)
	isCurrent := ps.IsMember(topic) || p.local.hasCaughtUp || pt.Game().Room == nil
	switch m := p.local.Context.Message; {
	case isCurrent || m == nil:
	case m.Client:
		ps.park(currentStanding)
		return key, false
	case m.Once && ps.now.UnixNano()-pt.CheckedAt > int64(roomCheckTTL):
		p.local.Context.Outcome().IsParked = true // the sender retries
		p.roomChecks = cmp.Or(p.roomChecks, &roomChecks{player: p})
		p.roomChecks.enqueue(topic)
		return key, false
	}
	return tallyRoundKey{topic: topic, round: pt.Incarnation.Qualify(round)}, pt.Incarnation != 0
}

// park rolls back the client's current call. The call runs again when the room has replied to awaited.
func (ps *partServices) park(awaited prerequisite) {
	ps.awaited = awaited
	ps.player.local.Context.Outcome().IsParked = true
}

// WasLeftOut implements part.Tallies.
func (ps *partServices) WasLeftOut(u part.Uncounted) bool {
	var set shard.PartitionSet
	return copy(set[:], u.Partitions) > 0 && set.Has(ps.tallyOrigin().Partition)
}

func (ps *partServices) isInClientCall() bool {
	m := ps.player.local.Context.Message
	return m != nil && m.Client
}

// parkUnlessFinal is called when a count over a room's players (a round) has rejected an addition. If an outage may still extend the
// round's deadline, it rolls back the client's call, to run it again later. See cutoff.go.
func (ps *partServices) parkUnlessFinal(topic, round string) {
	if local := ps.player.local; ps.isInClientCall() && local.Tallies.Gate().MayReopen(topic, ps.player.incarnationOf(topic).Qualify(round)) {
		ps.park(prerequisite{event: tally.PollEvent, round: round})
	}
}

func (ps *partServices) tallyOrigin() tally.Origin {
	if ps.isInClientCall() {
		return ps.player.tallyOrigin(ps.player.callReceived(ps.now))
	}
	return ps.player.tallyOrigin(0)
}

func (p *Entity) tallyOrigin(received uint64) tally.Origin {
	partition := shard.PartitionOf(p.Key)
	return tally.Origin{Partition: partition, Term: p.deps.Replica.Router.Table().PartitionTerm[partition], Received: received}
}

// callReceived returns envelope.Envelope.Received of the client's call that is being handled.
func (p *Entity) callReceived(now time.Time) uint64 {
	return uint64(max(p.deps.Clock.Of(now).Add(-p.local.callAge).UnixMilli(), 0))
}

// setTallyUndoPoint marks the point that a failed handler rolls back to.
func (p *Entity) setTallyUndoPoint() {
	p.local.Tallies.Begin()
	p.local.additions = p.local.additions[:0]
}

// commitTallyAdditions saves in the player's state what the handler added to rooms' counts, such as a vote. If the player's partition
// moves, the new owner restores these additions to its own counters.
func (p *Entity) commitTallyAdditions(now time.Time) {
	for _, c := range p.local.additions {
		total := p.findOrAddTallyContribution(now, c.tallyRoundKey)
		if c.score != nil {
			total.Score = c.score
		} else {
			total.Slots = append(total.Slots, make([]int64, max(0, c.slot+1-len(total.Slots)))...)
			total.Slots[c.slot] += c.amount
		}
		p.local.Change.Put(total.sectionName(), p.encodeTallyContribution(total))
		p.dirty |= dirtyState
		if p.addedTopic != "" && p.addedTopic != total.topic {
			p.addedTopic = allTopics
		} else {
			p.addedTopic = total.topic
		}
	}
	p.local.additions = p.local.additions[:0]
}

// allTopics stands for several topics. No topic has this name.
const allTopics = "*"

// trackUnreplicatedTallies records whether the player has added to a room's counts in a change that is not replicated yet. The node does
// not report its total to the room until then, because a crash could still lose the addition.
func (p *Entity) trackUnreplicatedTallies() {
	switch {
	case !p.Outbox.MustHold():
		delete(p.local.unreplicated, p)
	case p.addedTopic != "":
		if before, some := p.local.unreplicated[p]; some && before != p.addedTopic {
			p.addedTopic = allTopics
		}
		p.local.unreplicated[p] = p.addedTopic
	}
	p.addedTopic = ""
}

// UncommittedTallies returns the changes of this worker's players that have added to a topic's counts, and are not committed yet. Until
// they are, a crash could invalidate the worker's totals.
func (l *Local) UncommittedTallies(topic string) (pending []replica.Checkpoint) {
	for p, t := range sched.Range(l.unreplicated) {
		if !p.Outbox.MustHold() {
			delete(l.unreplicated, p)
		} else if t == topic || t == allTopics {
			pending = append(pending, p.Checkpoint(topic))
		}
	}

	if len(l.unreplicated) == 0 {
		l.unreplicated = map[*Entity]string{} // a map never shrinks
	}
	return pending
}

// HaveMembersReceivedStanding reports whether all of this worker's members of a topic have the state that the room publishes to its players
// (game.Standing), in the version with this number or a later one.
func (l *Local) HaveMembersReceivedStanding(topic string, room part.Incarnation, number uint64) bool {
	for p := range sched.Range(l.topics[topic]) {
		if p.isMissingStanding(topic, room, number) {
			return false
		}
	}
	return true
}

// HasMemberOf reports whether this worker has a member of a topic. Any goroutine may call it, even while the worker is blocked.
func (l *Local) HasMemberOf(topic string) bool {
	l.topicsMu.Lock()
	defer l.topicsMu.Unlock()
	return l.topics[topic] != nil
}

// MembersMissingStanding returns the keys of this worker's members of a topic that have per-player game state there, and are missing the
// version with this number of the room's published state (game.Standing). If the number is 0, it returns all members with per-player state.
func (l *Local) MembersMissingStanding(topic string, room part.Incarnation, number uint64) (keys []string) {
	for p := range sched.Range(l.topics[topic]) {
		if number == 0 || p.isMissingStanding(topic, room, number) {
			keys = append(keys, p.Key)
		}
	}
	return keys
}

func (p *Entity) isMissingStanding(topic string, room part.Incarnation, number uint64) bool {
	pt := p.findPart(topic)
	isExpected := pt != nil && number != 0 && pt.Incarnation == room
	return isExpected && (pt.Standing == nil || pt.Standing.Number < number)
}

// findOrAddTallyContribution returns what the player added to the count that key names, and moves it to the end of p.contributions.
func (p *Entity) findOrAddTallyContribution(now time.Time, key tallyRoundKey) *tallyContribution {
	var total *tallyContribution
	if i := slices.IndexFunc(p.contributions, func(total *tallyContribution) bool { return *total.tallyRoundKey == key }); i >= 0 {
		total = p.contributions[i]
		p.contributions = slices.Delete(p.contributions, i, i+1)
	} else {
		p.pruneContributions(now)
		total = &tallyContribution{tallyRoundKey: p.local.internRoundKey(key)}
	}

	total.usedAt = uint64(now.Unix())
	p.contributions = append(p.contributions, total)
	return total
}

// pruneContributions deletes the player's saved additions to counts that are finished or expired. If the list is still full, it also
// deletes the least recently used entry.
func (p *Entity) pruneContributions(now time.Time) {
	tallies := p.local.Tallies
	p.deleteContributions(func(total *tallyContribution) bool {
		isOld := now.Sub(time.Unix(int64(total.usedAt), 0)) > contributionTTL
		return isOld || !tallies.Has(total.topic, total.round) || tallies.Gate().IsFinal(total.topic, total.round)
	})

	if len(p.contributions) >= maxContributions {
		oldest := p.contributions[0]
		p.deps.OnDeadLetter(actor.DeadLetter{At: now, Key: p.Key, What: oldest.topic, Cause: fmt.Sprintf(
			"the player has added to more than %d open rounds, so a failover would lose the additions to %q: close rounds with Collect",
			maxContributions, oldest.round)})
		p.deleteContributions(func(total *tallyContribution) bool { return total == oldest })
	}
}

func (p *Entity) deleteContributions(matches func(*tallyContribution) bool) {
	p.contributions = slices.DeleteFunc(p.contributions, func(total *tallyContribution) bool {
		isDeleted := matches(total)
		if isDeleted {
			p.local.Change.Delete(total.sectionName())
		}
		return isDeleted
	})
}

// internRoundKey returns a shared copy of key, which must not be changed. It caches only the last key, because the players of a large show
// add to the same count, such as the votes on one question, one after the other.
func (l *Local) internRoundKey(key tallyRoundKey) *tallyRoundKey {
	if l.lastRound == nil || *l.lastRound != key {
		l.lastRound = &tallyRoundKey{strings.Clone(key.topic), strings.Clone(key.round)}
	}
	return l.lastRound
}

// Contribution returns what the player has added to one count over a room's players (a round), such as the votes on one question.
func (p *Entity) Contribution(topic, round string) tally.Contribution {
	isOfRound := func(total *tallyContribution) bool { return *total.tallyRoundKey == tallyRoundKey{topic, round} }
	if i := slices.IndexFunc(p.contributions, isOfRound); i >= 0 {
		return p.contributions[i].Contribution
	}
	return tally.Contribution{}
}

func (t *tallyContribution) sectionName() string {
	return state.TallyPrefix + t.topic + "\x00" + t.round
}

// encodeTallyContribution encodes total into the worker's scratch buffer: usedAt, the amount added to each counter, and the score with its
// label if there is one.
func (p *Entity) encodeTallyContribution(total *tallyContribution) []byte {
	b := protocol.AppendArray(protocol.AppendUint(p.local.Scratch[:0], total.usedAt), len(total.Slots))
	for _, n := range total.Slots {
		b = protocol.AppendInt(b, n)
	}
	if total.Score != nil {
		b = protocol.AppendStr(protocol.AppendInt(b, int64(total.Score.Score)), total.Score.Label)
	}
	p.local.Scratch = b
	return b
}

// restoreTallyContribution loads what the player added to one count over a room's players, and adds it to this worker's counters.
func (p *Entity) restoreTallyContribution(now time.Time, key string, section []byte) {
	topic, round, hasRound := strings.Cut(key, "\x00")
	total := &tallyContribution{tallyRoundKey: p.local.internRoundKey(tallyRoundKey{topic, round})}
	if !hasRound || !total.decode(section, p.Name()) {
		p.deps.Log.Error("dropped a player's corrupt tally additions during restore", "key", p.Key, "topic", topic, "round", round)
		return
	}
	if isCounterOfV1 := total.usedAt < 1<<30; isCounterOfV1 {
		total.usedAt = uint64(now.Unix())
	}
	p.contributions = append(p.contributions, total)
	p.local.Tallies.Restore(now, topic, round, total.Contribution)
}

func (t *tallyContribution) decode(b []byte, player string) (ok bool) {
	c := protocol.NewCursor(b)
	if t.usedAt, ok = c.Uint(); !ok {
		return false
	}

	n, ok := c.Array()
	if !ok || n > part.TallySlots {
		return false
	}

	t.Slots = make([]int64, n)
	for i := range t.Slots {
		if t.Slots[i], ok = c.Int(); !ok {
			return false
		}
	}

	if score, hasScore := c.Int(); hasScore {
		label, _ := c.Text()
		t.Score = &part.Scored{Player: player, Label: string(label), Score: int32(score)}
	}
	return true
}
