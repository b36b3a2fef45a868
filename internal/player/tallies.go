package player

import (
	"cmp"
	"time"

	"gamed/internal/entity/tally"
	"gamed/internal/part"
	"gamed/internal/player/tallies"
	"gamed/internal/sched"
	"gamed/internal/shard"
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
	if !ps.player.local.Recorder.Add(ps.now, ps.tallyOrigin(), topic, key, slot, n) {
		ps.parkUnlessFinal(topic, round)
		return false
	}
	return true
}

// Score implements part.Tallies.
func (ps *partServices) Score(topic, round string, s part.Scored) bool {
	key, ok := ps.resolveRound(topic, round)
	if !ok {
		return false
	}
	if !ps.player.local.Recorder.Score(ps.now, ps.tallyOrigin(), topic, key, s) {
		ps.parkUnlessFinal(topic, round)
		return false
	}
	return true
}

// roomCheckTTL is how long a room's confirmation that it exists (see roomChecks) is trusted when the handler of a durable message (Deliver)
// adds to one of the room's counts. It exceeds the sender's retry delay, so that the retry finds the confirmation still valid.
const roomCheckTTL = 10 * time.Second

// resolveRound returns the key of a round (one count over a room's players). The key includes the room's incarnation, which tells apart
// successive rooms of one topic. It returns false if there is no room, or if the message has to wait until the room has confirmed that it
// still exists. A player who is not a member needs that confirmation, because only members are told when a room closes.
func (ps *partServices) resolveRound(topic, round string) (key string, ok bool) {
	p := ps.player
	pt := p.findPart(topic)
	isCurrent := ps.IsMember(topic) || p.local.hasCaughtUp || pt.Game().Room == nil
	switch m := p.local.Context.Message; {
	case isCurrent || m == nil:
	case m.Client:
		ps.park(currentStanding)
		return "", false
	case m.Once && ps.now.UnixNano()-pt.CheckedAt > int64(roomCheckTTL):
		p.local.Context.Outcome().IsParked = true // the sender retries
		p.roomChecks = cmp.Or(p.roomChecks, &roomChecks{player: p})
		p.roomChecks.enqueue(topic)
		return "", false
	}
	return pt.Incarnation.Qualify(round), pt.Incarnation != 0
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

func (h host) Contributions() *tallies.Contributions { return &h.player.contributions }

// Contribution returns what the player has added to a round.
func (p *Entity) Contribution(topic, round string) tally.Contribution {
	return p.contributions.To(topic, round)
}
