package crowd

import (
	"slices"

	"gamed/game"
	"gamed/internal/part"
	"gamed/internal/part/codec"
	"gamed/internal/part/typed"
)

// Standing declares the state that a room publishes to its player parts, such as the open question. They read it with [ReadStanding], and
// need not store it: each node holds and decodes it once. Clients do not get it.
//
// Call [PublishStanding] after each change. The server also calls f for a player who joins, and after a fault. f must be read-only, and its
// result is the same for all members. A result above 512 KiB undoes the handler that publishes it.
func Standing[S, T any](f func(S, *game.RoomContext) T) game.Handler[S, *game.RoomContext] {
	out := typed.MustCodec[T]("Standing", codec.Own)
	return newHook("Standing", "", func(l *typed.Hooks[S, *game.RoomContext]) {
		l.Standing = func(s *S, c *game.RoomContext) part.Payload { return typed.EncodePayload(out, new(f(*s, c))) }
	})
}

// PublishStanding sends the [Standing], as it is at this point of the handler, to the player parts. It costs one message per node, and no
// write per player. All parts have it before a later round or query is counted. It panics if the room has no Standing.
func PublishStanding(c *game.RoomContext, options ...PublishOption) {
	typed.RequireHandler(c, "crowd.Standing", "")
	raw := typed.Raw(c)
	wantsQuiet := slices.Contains(options, Quietly())
	raw.PublishStanding(typed.RoomOf(c).EncodeStanding(c), wantsQuiet && *raw.MayBeQuiet)
	if wantsQuiet {
		*raw.MayBeQuiet = true
	}
}

// PublishOption is an option of [PublishStanding].
type PublishOption struct{ isQuiet bool }

// Quietly is for a change that the parts only read, such as the opening of a question. A part that has the previous standing gets this one
// without running a handler, neither [OnStanding] nor [DerivedPushes]. In a crowd that is much cheaper.
//
// The handlers may run nevertheless, for example after a fault. They always do for the first quiet standing since the room was loaded,
// because a restored room may be behind its parts.
func Quietly() PublishOption { return PublishOption{isQuiet: true} }

// ReadStanding returns the room's [Standing]. All players of a node share it, so do not change it.
//
// A member's call always has one: after a failover it waits until the room has confirmed the standing. Other handlers, such as timers and
// OnLeave, get the zero value during that wait, and so do players who have never joined. ReadStanding panics if the standing is not a T.
func ReadStanding[T any](c *game.PlayerContext) *T {
	if s := typed.Raw(c).Membership.Standing(c.Topic()); s != nil {
		return typed.DecodeShared[T](s)
	}
	return new(T)
}

// CatchUp refreshes this node's copy of the room's [Standing]. Use it when a client's call refers to something newer, because a broadcast
// reached the client before the Standing reached this node. If it returns true, return from the handler at once: the server discards the
// reply, fetches the Standing from the room, and runs the call again. CatchUp works at most once per second, and only in a client's call.
// It panics if the room has no [Standing].
func CatchUp(c *game.PlayerContext) bool {
	raw := typed.Raw(c)
	if raw.Message == nil || !raw.Message.Client || !raw.Membership.MayCatchUp(c.Topic()) {
		return false
	}

	raw.Forward()
	raw.Outcome().CatchUp = true
	return true
}

// OnStanding runs when a player part gets a [Standing]. Use it for the few steps that must be persisted, such as paying a winner, and
// derive everything else. A part may skip standings, and get one again after a failover, so f must be idempotent.
//
// It also runs for a player who has left the room, as long as the player's part has a timer, usually that of [game.Context.ExpireAfter].
func OnStanding[S, T any](f func(*S, *game.PlayerContext, *T)) game.Handler[S, *game.PlayerContext] {
	typed.MustCodec[T]("OnStanding", codec.Own)
	return newHook("OnStanding", "", func(l *typed.Hooks[S, *game.PlayerContext]) {
		l.OnStanding = func(s *S, c *game.PlayerContext) { f(s, c, ReadStanding[T](c)) }
	})
}

// DerivedPushes tells a connected client what a new [Standing] means for its player, such as "your answer was correct", without changing
// the player's state. f may only call [game.PlayerContext.Push]. Its pushes have the offset 0 and are not stored.
//
// since is the Standing for which f ran last, or the one that the part got when the player joined. It is nil if pushes may have been lost,
// as after a resume or a failover. Then f should repeat what still matters, so clients must tolerate duplicates.
func DerivedPushes[S, T any](f func(s S, c *game.PlayerContext, since, now *T)) game.Handler[S, *game.PlayerContext] {
	typed.MustCodec[T]("DerivedPushes", codec.Own)
	return newHook("DerivedPushes", "", func(l *typed.Hooks[S, *game.PlayerContext]) {
		l.DerivedPushes = func(s *S, c *game.PlayerContext, encoded *part.SharedValue) {
			var since *T
			if encoded != nil {
				since = typed.DecodeShared[T](encoded)
			}
			f(*s, c, since, ReadStanding[T](c))
		}
	})
}

// Settle declares that the part needs no further [Standing], for example because its show is over and paid. Call it in [OnStanding]: it
// holds until the next standing arrives.
//
// A part that follows its room from outside normally keeps its player in memory. A settled one lets the player be evicted. It then misses
// standings and [Query], and its additions to rounds no longer count. [Scan] loads it again, as does any message or timer, and it gets the
// current standing then.
func Settle(c *game.PlayerContext) { typed.Raw(c).Outcome().IsSettled = true }

// BroadcastCorked is [game.RoomContext.Broadcast] for an event that a push of each member's own follows, such as a result and the verdicts
// of [DerivedPushes]. Both then reach the client in one write, which in a crowd saves much CPU time. Call it before PublishStanding.
//
// The event waits at the member's socket for the next push or reply, for at most 0.3 s. It delays nothing else, and the order is kept. That
// wait is not stoppage time, so do not cork an event that starts a player's time.
func BroadcastCorked(c *game.RoomContext, event game.AnyName, v any) {
	c.Broadcast(event, v)
	lastEffect(c).Class = part.ClassCorked
}
