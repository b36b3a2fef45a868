package room

import (
	"maps"
	"slices"
	"strings"
	"time"

	"gamed/internal/entity/membership"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/sched"
	"gamed/internal/state"
)

// A room keeps each removal in its state until the player's entity has confirmed it. Otherwise a crash could lose the message. The entity
// would then believe that the room has lost a member, and make a player join again whom the game has put out.

// removalSection + player has a membership.Removed.
const removalSection = "rm/"

const (
	removalRetryDelay    = time.Second
	maxRemovalsPerRepeat = 1000 // their confirmations have to fit into the room's mailbox
)

// removalLog has the removals that are not confirmed.
type removalLog struct {
	byPlayer map[string]*membership.Removed
	queue    []string // the players who are still to get their removal again in this pass
	repeatAt time.Time
}

// announceRemoval tells a player's entity that the room has ended the membership.
func (r *Entity) announceRemoval(now time.Time, m *member, reason part.EndReason) {
	removal := &membership.Removed{Topic: r.topic, Session: m.session, Reason: reason, JoinRef: m.joinRef}
	r.addRemoval(m.name, removal, now.Add(removalRetryDelay))
	r.local.Change.Put(removalSection+m.name, envelope.Marshal(removal))
	r.sendRemovalIfUnconfirmed(m.name)
}

func (r *Entity) addRemoval(player string, removal *membership.Removed, repeatAt time.Time) {
	if r.removals == nil {
		r.removals = &removalLog{byPlayer: map[string]*membership.Removed{}, repeatAt: repeatAt}
	}
	r.removals.byPlayer[player] = removal
}

// findRemoval returns a player's unconfirmed removal, or nil.
func (r *Entity) findRemoval(player string) *membership.Removed {
	if r.removals == nil {
		return nil
	}
	return r.removals.byPlayer[player]
}

func (r *Entity) sendRemovalIfUnconfirmed(player string) {
	if removal := r.findRemoval(player); removal != nil {
		r.Outbox.Route(envelope.Pack(envelope.PlayerPrefix+player, removal))
	}
}

// repeatRemovalToSender goes before the answer to a player's entity, which thus knows why the player is no member. It reports whether the
// sender's session was removed.
func (r *Entity) repeatRemovalToSender(playerKey, session string) (wasRemoved bool) {
	player, _ := envelope.PlayerOf(playerKey)
	removal := r.findRemoval(player)
	if removal == nil || removal.Session != session {
		return false
	}
	r.sendRemovalIfUnconfirmed(player)
	return true
}

func (r *Entity) handleRemovalConfirmation(m *membership.RemovalSeen) {
	if removal := r.findRemoval(m.Player); removal != nil && *removal == m.Removed {
		r.forgetRemoval(m.Player)
	}
}

func (r *Entity) forgetRemoval(player string) {
	if r.findRemoval(player) == nil {
		return
	}

	r.local.Change.Delete(removalSection + player)
	delete(r.removals.byPlayer, player)
	if len(r.removals.byPlayer) == 0 {
		r.removals = nil
	}
}

func (r *Entity) repeatDueRemovals(now time.Time) {
	log := r.removals
	if log == nil || log.repeatAt.After(now) {
		return
	}

	log.repeatAt = now.Add(removalRetryDelay)
	if r.IsBusy() { // the last ones have not left yet
		return
	}
	if len(log.queue) == 0 {
		log.queue = slices.Sorted(maps.Keys(log.byPlayer))
	}

	count := min(len(log.queue), maxRemovalsPerRepeat)
	for _, player := range log.queue[:count] {
		r.sendRemovalIfUnconfirmed(player)
	}
	log.queue = log.queue[count:]
}

func (r *Entity) putRemovalSections(c *state.Change) {
	if r.removals == nil {
		return
	}
	for player, removal := range sched.Range(r.removals.byPlayer) {
		c.Put(removalSection+player, envelope.Marshal(removal))
	}
}

func (r *Entity) restoreRemovals(now time.Time, sections state.Sections) {
	for name, b := range sched.Range(sections) {
		player, ok := strings.CutPrefix(name, removalSection)
		if !ok {
			continue
		}

		removal := new(membership.Removed)
		if envelope.Unmarshal(b, removal) != nil {
			r.deps.Log.Error("a removal from the copy is damaged and lost", "key", r.Key, "player", player)
			continue
		}
		r.addRemoval(player, removal, now)
	}
}
