package entity

import (
	"gamed/internal/entity/part"
	"gamed/internal/shard"
	"gamed/internal/shard/actor"
	"gamed/internal/state"
	"gamed/protocol"
)

// Part is a game's code and state inside an entity, for example the player's side of `trivia:friday`.
type Part struct {
	Topic    string
	Impl     part.Player // a part.Room has the same methods
	Snapshot []byte      // the committed state, if IsKept
	IsKept   bool

	isRoom bool
	game   *part.Game

	// Only players use these.
	Noticed  uint64 // the number of the room's last notice that the part has heard
	CaughtUp int64  // when the part last asked for the room's brief, in Unix nanoseconds
}

// NewPlayerPart makes a player part without state.
func NewPlayerPart(g *part.Game, topic string) *Part {
	p := &Part{Topic: topic, game: g}
	p.Impl = p.Blank()
	return p
}

// NewRoomPart makes a room part without state.
func NewRoomPart(g *part.Game, topic string) *Part {
	p := &Part{Topic: topic, game: g, isRoom: true}
	p.Impl = p.Blank()
	return p
}

// Game returns the part's game.
func (p *Part) Game() *part.Game { return p.game }

// Blank returns a new instance of the game's code, without state.
func (p *Part) Blank() part.Player {
	_, id, _ := protocol.SplitTopic(p.Topic)
	if p.isRoom {
		return p.game.Room(id)
	}
	return p.game.Player(id)
}

// Scope names the part among the entity's timers and monitors. A room has one part, and so needs no name for it.
func (p *Part) Scope() string {
	if p.isRoom {
		return ""
	}
	return p.Topic
}

// The sections with the snapshots of parts.
const (
	RoomSection   = "g"
	PlayerSection = "p/" // + topic
)

func (p *Part) section() string {
	if p.isRoom {
		return RoomSection
	}
	return PlayerSection + p.Topic
}

// Keep makes a copy of snapshot the state that a failed handler returns to.
func (p *Part) Keep(snapshot []byte) {
	p.Snapshot, p.IsKept = append(p.Snapshot[:0], snapshot...), true
}

// Record adds the part's committed state to a change, if it has one.
func (p *Part) Record(c *state.Change) {
	if p.IsKept {
		c.Put(p.section(), p.Snapshot)
	}
}

// RestorePart gives a blank part its saved state, and keeps snapshot. If the game cannot read it, the part refuses all calls, and the
// state stays as it is.
func (r *Runtime) RestorePart(p *Part, snapshot []byte) {
	var err error
	if p.Impl, err = state.Restore(p.Impl, snapshot); err != nil {
		r.deps.Log.Error("state cannot be restored", "key", r.Key, "topic", p.Topic, "err", err)
	}
	p.Snapshot, p.IsKept = snapshot, true
}

// Inspect returns a copy of a part's state, nil if it has none, and the names of its timers. Only tests use it.
func (r *Runtime) Inspect(topic string) (snapshot []byte, timers []string) {
	p, _ := r.host.Part(topic)
	if p == nil {
		return nil, nil
	}
	if p.IsKept {
		snapshot = append([]byte{}, p.Snapshot...)
	}
	return snapshot, r.Timers.Names(p.Scope())
}

// CloseIfAsked deletes the part that the last handler has closed. It must run before the next handler, or an auction would take a bid
// after the sale. It cannot run among the effects, because the part's last handler needs the context that they are in.
func (r *Runtime) CloseIfAsked(w *shard.Worker) {
	if r.closing != nil {
		r.deletePart(w, r.closing)
	}
}

// deletePart resets a part, as if it had never been used. If the part's last handler fails, the part stays, and is deleted later.
// Otherwise a bug in that handler would destroy what it had to pay out.
func (r *Runtime) deletePart(w *shard.Worker, p *Part) {
	r.closing = nil // or the last handler would come back here
	r.dirty |= dirtyTimers
	if !Invoke(r, w, p, part.Expirer.Expiring) {
		r.Timers.Set(p.Scope(), actor.Expiry, r.retryAt(w))
		return
	}
	r.closing = nil
	r.host.Deleted(w, p)
	p.Impl, p.IsKept, p.Snapshot = p.Blank(), false, nil
	r.local.Change.Delete(p.section())
	r.Timers.CancelAll(p.Scope())
	r.Monitors.Forget(&r.local.Change, r.Key, p.Scope(), &r.Outbox)
}
