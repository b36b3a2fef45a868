package game

import (
	"reflect"
	"time"

	"gamed/internal/part"
	"gamed/internal/part/codec"
	"gamed/internal/part/typed"
	"gamed/internal/wire/delta"
)

// Sync keeps room.state in clients equal to the result of f, a struct or map. After each handler the server sends a delta, and the full
// state to a client that has missed one. f must be read-only.
//
// In a room each member gets a view of at most 4 MiB. f runs once for each member if it calls Player, once for each group if it calls only
// OwnGroup, and otherwise once.
//
// In a player part, only the player's own client receives the view, once it has joined the topic. A session can join 16 such topics, with
// 128 KiB in total. If the game also has rooms, this applies to the topic without an id, and the join is not forwarded to that topic's
// room.
//
// A view is limited to 12 levels of nesting, and strings of 120 KiB. A view that exceeds a limit is not sent. Sync panics unless Out is a
// struct or a map.
func Sync[S any, C AnyContext, Out any](f func(S, C) Out) Handler[S, C] {
	if k := reflect.TypeFor[Out]().Kind(); k != reflect.Struct && k != reflect.Map {
		panic("game: Sync must return a struct or a map, because room.state is one in the client libraries")
	}
	out := typed.MustEncoder[Out]("Sync", codec.Message)
	return newHandler(handlerID{Kind: "game.Sync"}, func(l *handlers[S, C]) {
		l.syncType = reflect.TypeFor[Out]()
		l.appendSyncView = func(dst []byte, s *S, c C) []byte { return codec.Append(out, dst, new(f(*s, c))) }
	})
}

// SyncEvery is [Sync] for a room that ticks more often than its clients need updates. Changes from ticks and casts are batched and sent
// once per interval, which is rounded to whole ticks. Other changes are sent at once.
func SyncEvery[S, Out any](interval time.Duration, f func(S, *RoomContext) Out) Handler[S, *RoomContext] {
	sync := Sync(f)
	return newHandler(handlerID{Kind: "game.Sync"}, func(l *handlers[S, *RoomContext]) {
		sync.register(l)
		l.syncInterval = interval
	})
}

// OwnGroup returns the group of [Context.Player].
func (c *RoomContext) OwnGroup() string {
	c.scope = max(c.scope, part.ScopeGroup)
	return c.Group(c.player)
}

// AppendSync implements part.Player.
func (p *typedPlayer[S]) AppendSync(dst []byte, c *part.Context, _ string) ([]byte, part.Scope) {
	return p.appendSyncView(dst, &p.state, p.prepareContext(c)), part.ScopeMember
}

// Upgrade implements part.Player.
func (p *typedPlayer[S]) Upgrade(c *part.Context) {
	p.runHandlerAndSave(p.prepareContext(c), func(*S, *PlayerContext) {})
}

// AppendSync implements part.Room.
func (r *typedRoom[S]) AppendSync(dst []byte, c *part.Context, player string) ([]byte, part.Scope) {
	ctx := r.prepareContext(c, player)
	dst = r.appendSyncView(dst, &r.state, ctx)
	return dst, ctx.scope
}

// View implements part.Room.
func (r *typedRoom[S]) View(c *part.Context, player string) part.Payload {
	var view Payload
	if r.view != nil {
		r.runShared(r.prepareContext(c, player), part.OnView, func(s *S, ctx *RoomContext) {
			view, _, _ = r.view.call(s, ctx, nil) // View has no error
		})
	}
	return completeView(part.Payload(view), c.StreamOffset(), r.appendSyncView != nil)
}

// completeView adds the server's keys to the reply to join.
func completeView(view part.Payload, offset uint64, isSynced bool) part.Payload {
	if isSynced {
		view = view.With(delta.Marker, part.PayloadOf(true))
	}
	return part.WithOffset(view, offset)
}
