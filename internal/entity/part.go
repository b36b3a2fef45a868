package entity

import (
	"fmt"

	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/internal/shard/actor"
	"gamed/internal/store/state"
	"gamed/protocol"
)

// Part is a game's code and state inside an entity, for example the player's side of `trivia:friday`.
type Part struct {
	Topic       string
	Player      part.Player // nil in a room
	Room        part.Room   // nil in a player
	Caps        *part.Capabilities
	Snapshot    []byte // the committed state, if HasSnapshot
	HasSnapshot bool

	isRoom          bool
	HasExpired      bool // it is being deleted because it was idle
	HasStanding     bool // only players: the topic's room publishes a Standing
	EndsWithRoom    bool // only players
	IsBindingStored bool // only players: the Incarnation field is persisted
	IsSettled       bool // only players: the part needs no standing after the one that it has
	SkipsPushes     bool // only players: all standings since PushedStanding were quiet
	isUnreadable    bool // this version of the game cannot read the snapshot, or lacks the part. No handler runs, and nothing is deleted
	awaitsRelease   bool // it is unreadable only because the code that decodes its state is quarantined
	game            *part.Game

	// Only players use these.
	Incarnation    part.Incarnation // of the room that the part belongs to; 0 if it has met none
	SettledDigest  uint64           // of the Snapshot with which the part has settled, as it is persisted; 0: it has not settled
	Standing       *Standing        // nil until the room has sent one. It is never persisted
	PushedStanding *Standing        // the last Standing whose pushes the client got; nil if it may have missed some
	CheckedAt      int64            // when the room last replied to a background check, in Unix nanoseconds
	CaughtUpAt     int64            // when the part last asked for the standing, in Unix nanoseconds
}

// Standing is one version of what a room has published for its player parts. All parts on a node share it, and it is immutable.
type Standing struct {
	part.SharedValue
	Room   part.Incarnation
	Number uint64 // grows each time the game publishes a standing
	Digest uint64 // the membership.Digest of the payload

	QuietAfter uint64 // see membership.Standing
}

// Value returns the standing for a game's handler. s may be nil.
func (s *Standing) Value() *part.SharedValue {
	if s == nil {
		return nil
	}
	return &s.SharedValue
}

// NewPlayerPart creates a player part without state.
func NewPlayerPart(g *part.Game, topic string) *Part {
	p := &Part{Topic: topic, game: g}
	p.EndsWithRoom = g.EndsWithRoom(p.id())
	p.HasStanding = p.RoomCaps().HasStanding
	p.Reset()
	return p
}

// NewRoomPart creates g's room part for a topic. It has no state yet.
func NewRoomPart(g *part.Game, topic string) *Part {
	p := &Part{Topic: topic, game: g, isRoom: true}
	p.Reset()
	return p
}

// NewPlaceholderPart creates a Part for a saved state whose game or topic this version of the server does not have. It preserves the state
// for a version that has them.
func NewPlaceholderPart(topic string, isRoom bool) *Part {
	p := &Part{Topic: topic, game: &part.Game{}, isRoom: isRoom}
	p.markUnreadable()
	return p
}

// markUnreadable replaces the game's code with a part that does nothing.
func (p *Part) markUnreadable() {
	p.isUnreadable = true
	p.Caps = part.NoCapabilities
	if p.isRoom {
		p.Room = part.Stateless{}
	} else {
		p.Player = part.Stateless{}
	}
}

var cannotRead = part.Failed(protocol.CodeUnavailable, -1, "this version of the game cannot read the saved state")

// Game returns the part's game.
func (p *Part) Game() *part.Game { return p.game }

// Impl returns Player or Room, whichever the part is.
func (p *Part) Impl() part.Part {
	if p.isRoom {
		return p.Room
	}
	return p.Player
}

// Reset replaces Player or Room with a new instance without state. It does not change Snapshot.
func (p *Part) Reset() {
	if p.isRoom {
		kind := p.game.Room(p.id())
		p.Room = kind.New()
		p.Caps = kind.Capabilities()
		return
	}

	kind := p.game.Player(p.id())
	p.Player = kind.New()
	p.Caps = kind.Capabilities()
}

// RoomCaps returns the capabilities of the room part of the same topic.
func (p *Part) RoomCaps() *part.Capabilities { return p.game.RoomCapabilities(p.id()) }

// PlayerCaps returns the capabilities of the player parts of the same topic.
func (p *Part) PlayerCaps() *part.Capabilities { return p.game.PlayerCapabilities(p.id()) }

func (p *Part) id() string {
	_, id, _ := protocol.SplitTopic(p.Topic)
	return id
}

// Scope names the part among the entity's timers and monitors. A room has one part, and so needs no name for it.
func (p *Part) Scope() string {
	if p.isRoom {
		return ""
	}
	return p.Topic
}

func (p *Part) sectionName() string {
	if p.isRoom {
		return state.RoomPartSection
	}
	return state.PlayerPartPrefix + p.Topic
}

// SetSnapshot makes a copy of snapshot the state that a failed handler rolls back to.
func (p *Part) SetSnapshot(snapshot []byte) {
	if cap(p.Snapshot) < len(snapshot) {
		p.Snapshot = nil // append would double it
	}
	p.Snapshot = append(p.Snapshot[:0], snapshot...)
	p.HasSnapshot = true
}

// Commit makes a copy of snapshot the committed state, and adds it to a change. Only the delta is replicated.
func (p *Part) Commit(c *state.Change, snapshot []byte) {
	c.Replace(p.sectionName(), p.Snapshot, snapshot)
	p.SetSnapshot(snapshot)
}

// Record adds the part's committed state to a change, if it has one.
func (p *Part) Record(c *state.Change) {
	if p.HasSnapshot {
		c.Put(p.sectionName(), p.Snapshot)
	}
}

// RestorePart gives a blank part its saved state, and retains snapshot. If the game cannot read it, the part rejects all calls, and the
// state stays as it is.
func (r *Runtime) RestorePart(p *Part, snapshot []byte) {
	handler := r.describe(p, part.Handler{Kind: part.OnRestore})
	pass, refusal := r.admit(handler)
	defer pass.Leave()

	if refusal != nil {
		r.deniedRestore = handler
		p.awaitsRelease = true
		p.markUnreadable()
	}
	r.decodePart(p, snapshot)
}

func (r *Runtime) decodePart(p *Part, snapshot []byte) {
	if err := restoreOrRecover(p.Impl(), snapshot); err != nil {
		p.markUnreadable()
		r.reportUnreadableState(p, err.Error())
	}
	p.Snapshot = snapshot
	p.HasSnapshot = true
}

func restoreOrRecover(impl part.Part, snapshot []byte) (err error) {
	defer func() {
		if cause := recover(); cause != nil {
			err = fmt.Errorf("panic: %v", cause)
		}
	}()
	return impl.Restore(snapshot)
}

// Inspect returns a copy of a part's state, nil if it has none, and the names of its timers. It is for tests and operators.
func (r *Runtime) Inspect(topic string) (snapshot []byte, timers []string) {
	p, _ := r.host.Part(topic)
	if p == nil {
		return nil, nil
	}
	if p.HasSnapshot {
		snapshot = append([]byte{}, p.Snapshot...)
	}
	return snapshot, r.Timers.Names(p.Scope())
}

// CloseIfAsked deletes the part that the last handler has closed. It must run before the next handler, or an auction would take a bid after
// the sale. It cannot run while effects are being applied, because OnClose reuses the context that holds them.
func (r *Runtime) CloseIfAsked(w *shard.Worker) {
	if p := r.closing; p != nil && r.closeAndDeletePart(w, p) != resultDone {
		r.Timers.Set(p.Scope(), actor.Expiry, r.nextHandlerRetryTime(w))
	}
}

// closeAndDeletePart runs the part's OnClose handler, and then deletes the part. If that handler fails, the part stays, and the caller
// retries later. Otherwise a bug in that handler would destroy what it had to pay out.
//
// OnClose waits for the outcomes of earlier messages. Otherwise a stake that is in flight would arrive after the pot was paid out.
func (r *Runtime) closeAndDeletePart(w *shard.Worker, p *Part) handlerResult {
	r.closing = nil // otherwise running OnClose would call this function again
	r.dirty |= dirtyTimers
	switch {
	case r.isClosing(p):
		return resultDone
	case p.Caps.HasOnClose && r.deliveries.AwaitsOutcome(p.Topic):
		r.Timers.CancelAll(p.Scope())
		r.Timers.Hold(actor.Timer{Scope: p.Scope(), Name: actor.Closing, At: w.Now(), Period: RetryEvery})
		return resultDone
	}

	result := r.invoke(w, p, part.Handler{Kind: part.OnClose}, func(c *part.Context) { p.Impl().OnClose(c) })
	r.closing = nil
	if result == resultDone {
		r.deletePartOrAwaitOutcomes(w, p)
	}
	return result
}

// updateNeedsOnCloseMarker keeps the timer actor.NeedsOnClose up to date. It marks an expiring part that has an OnClose. Otherwise, after a
// rollback to a version without OnClose, the part would expire and never pay out.
func (r *Runtime) updateNeedsOnCloseMarker(w *shard.Worker, p *Part) {
	switch expires, hasMarker := r.Timers.Has(p.Scope(), actor.Expiry), r.Timers.Has(p.Scope(), actor.NeedsOnClose); {
	case expires && !hasMarker && p.Caps.HasOnClose:
		r.Timers.Set(p.Scope(), actor.NeedsOnClose, w.Now().Add(never))
		r.dirty |= dirtyTimers
	case hasMarker && !expires:
		r.Timers.Cancel(p.Scope(), actor.NeedsOnClose)
		r.dirty |= dirtyTimers
	}
}

// isClosing reports whether the part has been closed. A closed part runs only OnClose and the handlers for the outcomes of its Deliver
// messages.
func (r *Runtime) isClosing(p *Part) bool {
	return r.Timers.Len() > 0 && r.Timers.Has(p.Scope(), actor.Closing)
}

// deletePartOrAwaitOutcomes resets a closed part, as if it had never been used. While a handler waits for an outcome, the part keeps its
// state. Otherwise a rejected prize would come back to a room that knows nothing of it.
func (r *Runtime) deletePartOrAwaitOutcomes(w *shard.Worker, p *Part) {
	r.Timers.CancelAll(p.Scope())
	if r.deliveries.AwaitsOutcome(p.Topic) || p.isUnreadable {
		r.Timers.Hold(actor.Timer{Scope: p.Scope(), Name: actor.Closing, At: w.Now()})
		return
	}

	r.host.Deleted(w, p)
	p.Reset()
	r.deletePartState(p)
}

func (r *Runtime) deletePartState(p *Part) {
	p.HasExpired = false
	p.HasSnapshot = false
	p.Snapshot = nil
	r.local.Change.Delete(p.sectionName())
	r.Monitors.UnwatchAll(&r.local.Change, r.Key, p.Scope(), &r.Outbox)
}
