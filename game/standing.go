package game

import (
	"fmt"
	"slices"

	"gamed/internal/part"
	"gamed/internal/part/codec"
)

const maxStandingBytes = 512 << 10

// Standing declares the state that a room publishes to its player parts, such as the open question. They read it with [ReadStanding], and
// need not store it: each node holds and decodes it once. Clients do not get it.
//
// Call [RoomContext.PublishStanding] after each change. The server also calls f for a player who joins, and after a fault. f must be
// read-only, and its result is the same for all members. A result above 512 KiB undoes the handler that publishes it.
func Standing[S, T any](f func(S, *RoomContext) T) Handler[S, *RoomContext] {
	out := mustCodec[T]("Standing", codec.Own)
	return Handler[S, *RoomContext]{handlerID{kind: "Standing"}, func(l *handlers[S, *RoomContext]) {
		l.encodeStanding = func(s *S, c *RoomContext) Payload { return encodePayload(out, new(f(*s, c))) }
	}}
}

// PublishStanding sends the [Standing], as it is at this point of the handler, to the player parts. It costs one message per node, and
// no write per player. All parts have it before a later round or query is counted. It panics if the room has no Standing.
func (c *RoomContext) PublishStanding() {
	c.requireHandler("Standing", "")
	c.raw.PublishStanding(c.room.currentStanding(c), false)
}

// PublishStandingQuietly is [RoomContext.PublishStanding] for a change that the parts only read, such as the opening of a question. A part
// that has the previous standing gets this one without running a handler, neither [OnStanding] nor [DerivedPushes]. In a crowd that is
// much cheaper.
//
// The handlers may run nevertheless, for example after a fault. They always do for the first call since the room was loaded,
// because a restored room may be behind its parts.
func (c *RoomContext) PublishStandingQuietly() {
	c.requireHandler("Standing", "")
	c.raw.PublishStanding(c.room.currentStanding(c), *c.raw.MayBeQuiet)
	*c.raw.MayBeQuiet = true
}

func (r *typedRoom[S]) currentStanding(c *RoomContext) part.Payload {
	standing := r.encodeStanding(&r.state, c)
	if len(standing) > maxStandingBytes {
		c.raw.Outcome().Exceeded = fmt.Errorf("the standing has %d bytes, the limit is %d: make it smaller", len(standing), maxStandingBytes)
	}
	return standing
}

// Standing implements part.Room.
func (r *typedRoom[S]) Standing(c *part.Context) part.Payload {
	return r.currentStanding(r.prepareContext(c, ""))
}

// ReadStanding returns the room's [Standing]. All players of a node share it, so do not change it.
//
// A member's call always has one: after a failover it waits until the room has confirmed the standing. Other handlers, such as timers and
// OnLeave, get the zero value during that wait, and so do players who have never joined. ReadStanding panics if the standing is not a T.
func ReadStanding[T any](c *PlayerContext) *T {
	if s := c.raw.Membership.Standing(c.Topic()); s != nil {
		return decodeShared[T](s)
	}
	return new(T)
}

// CatchUp refreshes this node's copy of the room's [Standing]. Use it when a client's call refers to something newer, because a broadcast
// reached the client before the Standing reached this node. If it returns true, return from the handler at once: the server discards the
// reply, fetches the Standing from the room, and runs the call again. CatchUp works at most once per second, and only in a client's call.
// It panics if the room has no [Standing].
func (c *PlayerContext) CatchUp() bool { return c.raw.CatchUp() }

// OnStanding runs when a player part gets a [Standing]. Use it for the few steps that must be persisted, such as paying a winner, and
// derive everything else. A part may skip standings, and get one again after a failover, so f must be idempotent.
//
// It also runs for a player who has left the room, as long as the player's part has a timer, usually that of [Context.ExpireAfter].
func OnStanding[S, T any](f func(*S, *PlayerContext, *T)) Handler[S, *PlayerContext] {
	mustCodec[T]("OnStanding", codec.Own)
	return Handler[S, *PlayerContext]{handlerID{kind: "OnStanding"}, func(l *handlers[S, *PlayerContext]) {
		l.onStanding = func(s *S, c *PlayerContext) { f(s, c, ReadStanding[T](c)) }
	}}
}

// StandingReceived implements part.Player.
func (p *typedPlayer[S]) StandingReceived(c *part.Context) {
	if p.onStanding == nil && p.foreign != nil { // the read-only hooks that follow cannot migrate the state
		p.Upgrade(c)
	}
	p.runHandlerAndSave(p.prepareContext(c), p.onStanding)
}

// DerivedPushes tells a connected client what a new [Standing] means for its player, such as "your answer was correct", without changing
// the player's state. f may only call [PlayerContext.Push]. Its pushes have the offset 0 and are not stored.
//
// since is the Standing for which f ran last, or the one that the part got when the player joined. It is nil if pushes may have been lost,
// as after a resume or a failover. Then f should repeat what still matters, so clients must tolerate duplicates.
func DerivedPushes[S, T any](f func(s S, c *PlayerContext, since, now *T)) Handler[S, *PlayerContext] {
	mustCodec[T]("DerivedPushes", codec.Own)
	return Handler[S, *PlayerContext]{handlerID{kind: "DerivedPushes"}, func(l *handlers[S, *PlayerContext]) {
		l.derivePushes = func(s *S, c *PlayerContext, encoded *part.SharedValue) {
			var since *T
			if encoded != nil {
				since = decodeShared[T](encoded)
			}
			f(*s, c, since, ReadStanding[T](c))
		}
	}}
}

// DerivePushes implements part.Player.
func (p *typedPlayer[S]) DerivePushes(c *part.Context, since *part.SharedValue) {
	p.derivePushes(&p.state, p.prepareContext(c), since)
	if slices.ContainsFunc(c.Outcome().Effects, func(e part.Effect) bool { return e.Kind != part.EffectPush }) {
		panic("game: DerivedPushes may only push: use OnStanding for timers and messages")
	}
}

// Settle declares that the part needs no further [Standing], for example because its show is over and paid. Call it in [OnStanding]: it
// holds until the next standing arrives, and is not persisted.
//
// A part that follows its room from outside normally keeps its player in memory. A settled one lets the player be evicted. It then misses
// standings and [RoomContext.Query], and its additions to rounds no longer count. [RoomContext.Scan] loads it again, as does any message or
// timer, and it gets the current standing then.
func (c *PlayerContext) Settle() { c.raw.Outcome().IsSettled = true }
