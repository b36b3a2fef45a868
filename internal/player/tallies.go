package player

import (
	"time"

	"gamed/internal/entity"
	"gamed/internal/entity/tally"
	"gamed/internal/part"
	"gamed/internal/player/tallies"
	"gamed/internal/shard"
)

// partServices implements part.Tallies and part.Membership for the player whose message the worker handles.
type partServices struct {
	player  *Entity
	now     time.Time
	origin  callOrigin   // of the client's call that the handler runs for; otherwise the zero value
	awaited prerequisite // the call runs again when the room has replied to this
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

// SetScore implements part.Tallies.
func (ps *partServices) SetScore(topic, round string, s part.Scored) bool {
	key, ok := ps.resolveRound(topic, round)
	if !ok {
		return false
	}
	if !ps.player.local.Recorder.SetScore(ps.now, ps.tallyOrigin(), topic, key, s) {
		ps.parkUnlessFinal(topic, round)
		return false
	}
	return true
}

// roomCheckTTL is how long a room's confirmation that it exists (see package roomchecks) is trusted when the handler of a Deliver message
// adds to one of the room's tallies. It exceeds the sender's retry delay, so that the retry finds the confirmation still valid.
const roomCheckTTL = 10 * time.Second

// resolveRound returns the key of a round. The key includes the room's incarnation, which tells apart successive rooms of one topic. It
// returns false if there is no room, or if the message has to wait until the room has confirmed that it still exists. A player who is not a
// member needs that confirmation, because only members are told when a room closes.
func (ps *partServices) resolveRound(topic, round string) (key string, ok bool) {
	p := ps.player
	pt := p.findPart(topic)
	isCurrent := ps.IsMember(topic) || ps.origin == afterParking || pt.Game().Room == nil
	switch m := p.local.Context.Message; {
	case isCurrent || m == nil:
	case m.Client:
		ps.park(currentStanding)
		return "", false
	case m.IsDeliver && ps.now.UnixNano()-pt.CheckedAt > int64(roomCheckTTL):
		p.local.Context.Outcome().IsParked = true // the sender retries
		p.ensureRoomChecks().Enqueue(topic)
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

// parkUnlessFinal is called when a round has rejected an addition. If an outage may still extend the round's deadline, it rolls back the
// client's call, to run it again later. See latecalls.go.
func (ps *partServices) parkUnlessFinal(topic, round string) {
	if local := ps.player.local; ps.isInClientCall() && local.Tallies.Gate().MayReopen(topic, ps.player.incarnationOf(topic).Qualify(round)) {
		ps.park(prerequisite{event: tally.PollEvent, round: round})
	}
}

func (ps *partServices) tallyOrigin() tally.Origin {
	if ps.isInClientCall() {
		return ps.player.tallyOrigin(ps.player.callReceived(ps.now, ps.player.local.Context.Age))
	}
	return ps.player.tallyOrigin(0)
}

func (p *Entity) tallyOrigin(received uint64) tally.Origin {
	partition := shard.PartitionOf(p.Key)
	return tally.Origin{Partition: partition, Term: p.deps.Replica.Router.Table().PartitionTerm[partition], Received: received}
}

// callReceived returns envelope.Envelope.Received of a client's call of this age.
func (p *Entity) callReceived(now time.Time, age time.Duration) uint64 {
	return uint64(max(p.deps.Clock.Of(now).Add(-age).UnixMilli(), 0))
}

func (h contributor) Name() string { return h.player.Name() }

func (h contributor) Runtime() *entity.Runtime { return &h.player.Runtime }

func (h contributor) Contributions() *tallies.Contributions { return &h.player.contributions }

// Contribution returns what the player has added to a round.
func (p *Entity) Contribution(topic, round string) tally.Contribution {
	return p.contributions.To(topic, round)
}
