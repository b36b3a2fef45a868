package entity

import (
	"fmt"
	"time"

	"gamed/internal/part"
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

	isRoom       bool
	isUnsent     bool // the copies have an older snapshot
	isUnreadable bool // this version of the game cannot read the snapshot, or lacks the part. No handler runs, and nothing is deleted
	game         *part.Game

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

// NewStandIn makes the part for a saved state whose game or topic this version lacks. It keeps the state for a version that has them.
func NewStandIn(topic string, isRoom bool) *Part {
	return &Part{Topic: topic, Impl: standIn{}, game: &part.Game{}, isRoom: isRoom, isUnreadable: true}
}

// standIn is the code of a part that is unreadable.
type standIn struct{ part.Stateless }

func (standIn) Call(*part.Context, *part.Message) {}

var cannotRead = part.Failed(protocol.CodeUnavailable, -1, "this version of the game cannot read the saved state")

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
	if cap(p.Snapshot) < len(snapshot) {
		p.Snapshot = nil // append would double it
	}
	p.Snapshot = append(p.Snapshot[:0], snapshot...)
	p.IsKept = true
}

// Commit makes a copy of snapshot the committed state, and adds it to a change. The copies get only what differs.
func (p *Part) Commit(c *state.Change, snapshot []byte) {
	if p.isUnsent {
		c.Put(p.section(), snapshot)
	} else {
		c.Replace(p.section(), p.Snapshot, snapshot)
	}
	p.Keep(snapshot)
	p.isUnsent = false
}

// CommitLazily is Commit that leaves the snapshot to the part's next change.
func (p *Part) CommitLazily(snapshot []byte) {
	p.Keep(snapshot)
	p.isUnsent = true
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
	if err := restore(p.Impl, snapshot); err != nil {
		p.Impl = standIn{}
		p.isUnreadable = true
		r.reportUnreadable(p, err.Error())
	}
	p.Snapshot = snapshot
	p.IsKept = true
}

func restore(impl part.Stater, snapshot []byte) (err error) {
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
	if p.IsKept {
		snapshot = append([]byte{}, p.Snapshot...)
	}
	return snapshot, r.Timers.Names(p.Scope())
}

// CloseIfAsked deletes the part that the last handler has closed. It must run before the next handler, or an auction would take a bid
// after the sale. It cannot run among the effects, because the part's last handler needs the context that they are in.
func (r *Runtime) CloseIfAsked(w *shard.Worker) {
	if p := r.closing; p != nil && r.closePart(w, p) != done {
		r.Timers.Set(p.Scope(), actor.Expiry, r.retryAt(w))
	}
}

// closePart runs the part's last handler, and then deletes it. If that handler fails, the part stays, and the caller tries again later.
// Otherwise a bug in that handler would destroy what it had to pay out.
//
// OnClose waits for the outcomes of earlier messages. Otherwise a stake that is on its way would arrive after the pot was paid out.
func (r *Runtime) closePart(w *shard.Worker, p *Part) result {
	r.closing = nil // or the last handler would come back here
	r.dirty |= dirtyTimers
	switch {
	case r.isClosing(p):
		return done
	case hasOnClose(p) && r.post.Awaits(p.Topic):
		r.Timers.CancelAll(p.Scope())
		r.Timers.Hold(actor.Timer{Scope: p.Scope(), Name: actor.Closing, At: w.Now(), Period: RetryEvery})
		return done
	}

	result := invoke(r, w, p, part.Expirer.Expiring)
	r.closing = nil
	if result == done {
		r.deleteIfSettled(w, p)
	}
	return result
}

func hasOnClose(p *Part) bool {
	last, ok := p.Impl.(part.Expirer)
	return ok && last.HasOnClose()
}

// notePayout keeps the timer actor.Payout up to date. Without it a rollback would let a pot expire that the newer version pays out.
func (r *Runtime) notePayout(w *shard.Worker, p *Part) {
	const never = 100 * 365 * 24 * time.Hour
	switch expires, isNoted := r.Timers.Has(p.Scope(), actor.Expiry), r.Timers.Has(p.Scope(), actor.Payout); {
	case expires && !isNoted && hasOnClose(p):
		r.Timers.Set(p.Scope(), actor.Payout, w.Now().Add(never))
		r.dirty |= dirtyTimers
	case isNoted && !expires:
		r.Timers.Cancel(p.Scope(), actor.Payout)
		r.dirty |= dirtyTimers
	}
}

// isClosing reports whether the part has been closed. It runs no other handlers than those of outcomes, and OnClose.
func (r *Runtime) isClosing(p *Part) bool {
	return r.Timers.Len() > 0 && r.Timers.Has(p.Scope(), actor.Closing)
}

// deleteIfSettled resets a closed part, as if it had never been used. While a handler waits for an outcome, the part keeps its
// state. Otherwise a refused prize would come back to a room that knows nothing of it.
func (r *Runtime) deleteIfSettled(w *shard.Worker, p *Part) {
	r.Timers.CancelAll(p.Scope())
	if r.post.Awaits(p.Topic) || p.isUnreadable {
		r.Timers.Hold(actor.Timer{Scope: p.Scope(), Name: actor.Closing, At: w.Now()})
		return
	}

	r.host.Deleted(w, p)
	p.Impl = p.Blank()
	p.IsKept = false
	p.Snapshot = nil
	r.local.Change.Delete(p.section())
	r.Monitors.Forget(&r.local.Change, r.Key, p.Scope(), &r.Outbox)
}
