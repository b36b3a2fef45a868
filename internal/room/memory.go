package room

import (
	"maps"
	"strings"
	"time"

	"gamed/internal/base/budget"
	"gamed/internal/base/sched"
	"gamed/internal/entity"
	"gamed/internal/envelope"
	"gamed/internal/shard"
	"gamed/internal/store/state"
)

// A room's memory is charged to the players who have written to it, in proportion to their bytes. So an attacker's rooms are charged to the
// attacker, and a show with a large audience to nobody in particular.
//
// What no present member has written is orphaned: its writer has left and may have no address any more, or the room has been restored. The
// members keep it in memory, so their addresses are charged equal shares of it.

const (
	roomBytes   = 2 << 10 // about what an empty room holds
	maxWriters  = 1024    // limit on tracked players; further ones write too small a share to matter
	writerBytes = 64      // a tracked player, with its name

	// A member's share of orphaned bytes counts from this size on, which is what a membership is charged anyway. So a census does not visit
	// the members of a large audience.
	minOrphanedShare = 1 << 10

	// Under memory pressure, a room that has been idle for quietAfter keeps only shortHistoryBytes of its pushes. A client that has missed
	// more gets the state.
	quietAfter        = 2 * time.Second
	shortHistoryBytes = 2 << 10
)

// writers tracks how many bytes each player has written to the room. It is not persisted: a new owner starts from zero.
type writers struct {
	byPlayer map[string]int
	total    int
}

// chargeSender is called when a message has been handled, and its change is complete.
func (r *Entity) chargeSender(e *envelope.Envelope) {
	bytes := r.local.Change.Len()
	player, isFromPlayer := envelope.PlayerOf(e.From)
	if bytes == 0 || !isFromPlayer || !r.deps.Memory.IsCounting() {
		return
	}

	if r.writers == nil {
		r.writers = &writers{byPlayer: map[string]int{}}
	}
	r.writers.total += bytes
	if written, isKnown := r.writers.byPlayer[player]; isKnown || len(r.writers.byPlayer) < maxWriters {
		r.writers.byPlayer[player] = written + bytes
	}
}

// CountMemory adds the room's memory to census. Views that wait for slow members are charged to those.
func (r *Entity) CountMemory(w *shard.Worker, census *budget.Census) {
	r.countTransfers(census)
	if r.game == nil {
		return
	}

	held := r.game.HeldBytes() + 2*r.entries.Bytes() + r.stream.Bytes() + r.DeliveryBytes()
	orphaned := roomBytes + held + r.countWorker(census, w.DedicatedBytes())
	if r.writers != nil {
		orphaned += writerBytes*len(r.writers.byPlayer) - r.countWriters(census, held)
	}

	if share := orphaned / max(r.members.Len(), 1); share >= minOrphanedShare {
		for player := range r.members.Each {
			census.AddOrphanedShare(player, share)
		}
	}
}

// countWriters divides the room's bytes among its writers, and returns how many of them go to members. A writer who is not a member is
// charged too. Otherwise it could fill the rooms of others for free.
func (r *Entity) countWriters(census *budget.Census, held int) (ofMembers int) {
	held = roomBytes + min(held, 2*r.writers.total) // do not charge them for the room's earlier state
	heldPerByte := float64(held) / float64(r.writers.total)
	for player, written := range sched.Range(r.writers.byPlayer) {
		share := int(heldPerByte * float64(written))
		census.AddRoomShare(player, share)
		if r.members.Has(player) {
			ofMembers += share
		}
	}
	return ofMembers
}

// countWorker divides the bytes of the room's own worker among the addresses of its writers, and returns those that it cannot place. As
// part of a writer's size they would exceed the budget.Allowance, and get a player's calls rejected in the middle of a game.
func (r *Entity) countWorker(census *budget.Census, bytes int) (orphaned int) {
	if r.writers == nil || bytes/len(r.writers.byPlayer) < minOrphanedShare {
		return bytes
	}
	for player := range sched.Keys(r.writers.byPlayer) {
		census.AddOrphanedShare(player, bytes/len(r.writers.byPlayer))
	}
	return 0
}

// HasHistoryToTrim reports whether TrimHistory would free memory.
func (r *Entity) HasHistoryToTrim(now time.Time) bool {
	return r.stream.Bytes() > shortHistoryBytes && now.Sub(r.changedAt) >= quietAfter && r.relayRetries.isEmpty()
}

// TrimHistory drops the older pushes that the room keeps for clients who resume.
func (r *Entity) TrimHistory(w *shard.Worker) {
	r.beginMessage()
	r.stream.Trim(&r.local.Change, shortHistoryBytes)
	r.finishMessage(w)
}

// CanEvictEarly implements shard.EarlyEvicter. A vacant room does not wait for vacantRoomTTL.
func (r *Entity) CanEvictEarly(w *shard.Worker) bool {
	mayBeForgotten := r.relayRetries.isEmpty() && !r.HasPanicked()
	return r.CanEvict(w) && (r.hasLastingState() || mayBeForgotten)
}

// OnlyAwaitsMembers reports whether a stored room is active only because it has members. Its size does not matter: a session that
// ends retries its Leave until there is memory to load the room.
func OnlyAwaitsMembers(s state.Sections) bool {
	if !s.HasPrefix(state.MemberPrefix) {
		return false
	}

	rest := maps.Clone(s)
	maps.DeleteFunc(rest, func(name string, _ []byte) bool { return strings.HasPrefix(name, state.MemberPrefix) })
	return !IsActive(rest)
}

// StateBytes implements entity.Host.
func (h host) StateBytes() int { return len(h.room.game.Snapshot) + h.room.entries.Bytes() }

// isFurtherRoomOfSender reports whether e would create this room for a client that is already in many rooms. If so, the memory budget must
// be checked again: the player's entity has checked it, but the call may have waited for seconds since then. The rooms that a mailbox full
// of such calls creates take many times the memory of the calls.
func (r *Entity) isFurtherRoomOfSender(e *envelope.Envelope) bool {
	isVacant := r.members.Len() == 0 && !r.hasCommittedState()
	return isVacant && e.Flags.Has(envelope.FlagManyTopics) && !entity.IsPrivileged(e.Role)
}
