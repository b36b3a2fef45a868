package player

import (
	"net/netip"
	"time"

	"gamed/internal/base/budget"
	"gamed/internal/entity"
	"gamed/internal/part"
	"gamed/internal/player/standings"
	"gamed/internal/shard"
)

// This file has the vetoes for a player who is over the memory budget. Such a player can still read, leave, and answer in a show. The
// vetoes are all that restricts an ordinary address. The players of a large one also have a ceiling, see ceiling.go.

// smallPartBytes is the size to which a member's part may always grow.
const smallPartBytes = 4 << 10

// manyTopics is the number of room memberships that use up a player's budget.Allowance.
const manyTopics = budget.Allowance / membershipBytes

// touchHalfLife is the half-life of a touchCharge. The receiver of a Deliver stays in memory for two minutes.
const touchHalfLife = time.Minute

// touchCharge is the memory that a player is charged for the entities that its messages have loaded.
type touchCharge struct {
	bytes    int
	halvedAt time.Time
}

func (c *touchCharge) current(now time.Time) (bytes int) {
	if halvings := now.Sub(c.halvedAt) / touchHalfLife; halvings > 0 {
		c.bytes >>= halvings
		c.halvedAt = now
	}
	return c.bytes
}

// footprint is what a player holds outside its own state. Most players have none.
type footprint struct {
	touches     touchCharge
	vetoedUntil time.Time // calls are rejected until then, because one has exceeded the memory budget
	vetoedTopic string
	lastAddress netip.Addr // of the last session; not valid if that had a role
	ceiling     ceiling
}

func (p *Entity) ensureFootprint() *footprint {
	if p.footprint == nil {
		p.footprint = &footprint{}
	}
	return p.footprint
}

// currentTouchedBytes returns the current charge for the entities that the player has brought into memory.
func (f *footprint) currentTouchedBytes(now time.Time) int {
	if f == nil {
		return 0
	}
	return f.touches.current(now)
}

// chargeTouch records that a message of the player may bring another entity into memory.
func (p *Entity) chargeTouch(now time.Time, payloadBytes int) {
	if p.deps.Memory.IsCounting() {
		f := p.ensureFootprint()
		f.touches.bytes = f.touches.current(now) + touchBytes + payloadBytes
	}
}

// rememberAddress saves the client's IP address before the session ends. The player is charged to it while it is absent.
func (p *Entity) rememberAddress() {
	if p.deps.Memory.IsCounting() {
		p.ensureFootprint().lastAddress = p.session.addressForOrphans()
	}
}

// addressForOrphans returns the address that is charged for orphaned bytes, and for the player once it has left. A role has none: a
// host who waits in a large show, or has left it, must not get the hall's address limited.
func (s *session) addressForOrphans() netip.Addr {
	if entity.IsPrivileged(s.role) {
		return netip.Addr{}
	}
	return s.identity.Network
}

// bytesInOtherEntities returns what rooms and other players hold for the player.
func (p *Entity) bytesInOtherEntities(now time.Time) int {
	bytes := p.footprint.currentTouchedBytes(now) + p.deps.Memory.BytesInRooms(p.Name())
	if p.session != nil {
		bytes += membershipBytes * len(p.session.topics)
	}
	return bytes
}

// CountMemory adds the player's memory usage to the node's census, under the IP address of its client.
func (p *Entity) CountMemory(w *shard.Worker, census *budget.Census) {
	p.ageSentBytes()
	var address netip.Addr
	switch bytes := p.heldBytes(w.Now()); {
	case p.session != nil:
		address = p.session.addressForOrphans()
		census.AddSession(p.session.identity.Network, bytes)
	case p.footprint != nil:
		address = p.footprint.lastAddress
		fallthrough
	default:
		census.AddPlayer(address, bytes)
	}

	if address.IsValid() { // these bytes are no part of the player's size, so they do not use up its budget.Allowance
		census.AddToAddress(address, p.deps.Memory.OrphanedBytes(p.Name())+w.DedicatedBytes())
	}
}

// CanEvictEarly implements shard.EarlyEvicter. A player who has contributed to a tally but has no game state must stay in memory: it would
// not be stored, so its contributions would be lost. A player who has just left many rooms stays too, because they are charged to it.
func (p *Entity) CanEvictEarly(w *shard.Worker) bool {
	keepsItsContributions := p.contributions.Len() == 0 || p.hasCommittedGameState()
	return len(p.pendingHellos) == 0 && keepsItsContributions && !p.hasRecentTopics(w.Now(), fewTopics+1) && p.CanEvict(w)
}

// isRefusedByBudget reports whether the memory budget denies the client more memory.
func (p *Entity) isRefusedByBudget(now time.Time, origin callOrigin) bool {
	if !p.deps.Memory.IsRefusing() || origin == forState || entity.IsPrivileged(p.session.role) {
		return false
	}
	return p.deps.Memory.Refuses(p.session.identity.Network, p.heldBytes(now))
}

// mayReturnTo reports whether the player may join a room again although its address may not grow. That is so while the part follows the
// room, as in a running show: the player is in memory anyway, and would be eliminated for missing a question. pt may be nil.
func (p *Entity) mayReturnTo(now time.Time, pt *entity.Part) bool {
	isFollowing := pt != nil && standings.Follows(follower{p}, pt) && !pt.IsSettled
	return isFollowing && p.heldBytes(now)-p.historyBytes() < budget.Allowance
}

// hoardsMemberships reports whether the player is in many rooms, and its address is among the largest consumers under memory pressure. A
// membership takes more memory for a moment whenever the session resumes, drops or ends, and the clients of one address can do that all at
// once. The gate does not see that, because it is no call.
func (p *Entity) hoardsMemberships() bool {
	s := p.session
	if s == nil || len(s.topics) < manyTopics || entity.IsPrivileged(s.role) {
		return false
	}
	return p.deps.Memory.Level() >= budget.Tight && p.deps.Memory.IsLargeAddress(s.identity.Network)
}

// vetoCallToRoom returns a rejection if the memory budget forbids the client to call a room now, and otherwise nil. The room does not know
// who is over budget, so the player's entity decides. A player who is over budget may still call the rooms that it has joined, as long as
// other entities hold little memory for it.
func (p *Entity) vetoCallToRoom(now time.Time, origin callOrigin, topic, event string) *part.Reply {
	if !p.deps.Memory.IsCounting() || event == "leave" {
		return nil
	}

	isMember := p.session.isMemberOf(topic)
	switch {
	case !p.isRefusedByBudget(now, origin):
	case isMember && p.bytesInOtherEntities(now) < budget.Allowance:
	case event == joinEvent && p.mayReturnTo(now, p.findPart(topic)):
	default:
		p.deps.Memory.CountRefusal()
		return &entity.HoldsTooMuch
	}
	if !isMember && event != joinEvent { // a membership is charged separately
		p.chargeTouch(now, 0)
	}
	return nil
}

// StateBytes implements entity.Host.
func (h host) StateBytes() (bytes int) {
	for _, pt := range h.player.parts {
		bytes += len(pt.Snapshot)
	}
	return bytes
}

// Veto implements entity.Host.
func (h host) Veto(pt *entity.Part, out *part.Outcome, growth int) *part.Reply {
	p := h.player
	c := &p.local.Context
	now := p.local.partServices.now
	origin := p.local.partServices.origin
	switch {
	case p.wouldGuestsCreatePlayer(c.Message, out):
		return &unknownToGuests
	case !c.Message.Client:
		return p.vetoUnsolicitedPushes(now, c.Message, out)
	case !p.deps.Memory.IsCounting() || out.CatchUp:
		return nil
	case out.Forward:
		if refusal := p.vetoCallToRoom(now, origin, pt.Topic, c.Message.Event); refusal != nil {
			return refusal
		}
	}

	messages, payloadBytes := countMessagesToOthers(out)
	isSmall := len(pt.Snapshot)+growth <= smallPartBytes && p.session.isMemberOf(pt.Topic)
	takesMemory := messages > 0 || growth > 0 && !isSmall
	if takesMemory && (p.isRefusedByBudget(now, origin) || p.wouldJumpCeiling(now, growth+payloadBytes)) {
		p.deps.Memory.CountRefusal()
		return &entity.HoldsTooMuch
	}
	if messages > 0 {
		p.chargeTouch(now, (messages-1)*touchBytes+payloadBytes)
	}
	return nil
}

// pauseIfVetoed runs after the handler of a client's call. If the call was rejected for memory, it starts the pause that checkVetoPause
// enforces. A call that was to be forwarded to a room has cost little when it is rejected, and needs no pause.
func (p *Entity) pauseIfVetoed(now time.Time, pt *entity.Part, answer *part.Reply) {
	if entity.IsMemoryRefusal(answer) && !p.local.Context.Outcome().Forward {
		f := p.ensureFootprint()
		f.vetoedUntil = now.Add(entity.HoldsTooMuch.Retry)
		f.vetoedTopic = pt.Topic
	}
}

// countMessagesToOthers counts the effects that take memory outside the entity.
func countMessagesToOthers(out *part.Outcome) (messages, payloadBytes int) {
	for i := range out.Effects {
		switch e := &out.Effects[i]; e.Kind {
		case part.EffectAsk, part.EffectCast, part.EffectDeliver, part.EffectStartTask:
			messages++
			payloadBytes += len(e.Payload)
		default:
		}
	}
	return messages, payloadBytes
}
