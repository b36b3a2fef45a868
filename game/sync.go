package game

import (
	"reflect"

	"gamed/internal/codec"
	"gamed/internal/part"
	"gamed/protocol/delta"
)

// Sync keeps room.state in each member's client equal to the result of f, a struct or map of at most 4 MiB. After each handler the
// server sends what has changed, and after a gap the whole. f must change nothing. It runs once for each member if it calls Player, once
// for each group if it calls only OwnGroup, and otherwise once.
func Sync[S, Out any](f func(S, *RoomContext) Out) Handler[S, *RoomContext] {
	if k := reflect.TypeFor[Out]().Kind(); k != reflect.Struct && k != reflect.Map {
		panic("game: Sync must return a struct or a map, because room.state is one in the client libraries")
	}
	out := mustEncoder[Out]("Sync", codec.Message)
	return Handler[S, *RoomContext]{handlerID{kind: "Sync"}, func(l *handlers[S, *RoomContext]) {
		l.syncType = reflect.TypeFor[Out]()
		l.appendSyncView = func(dst []byte, s *S, c *RoomContext) []byte { return codec.Append(out, dst, new(f(*s, c))) }
	}}
}

// OwnGroup is the group of Player.
func (c *RoomContext) OwnGroup() string {
	c.scope = max(c.scope, part.ScopeGroup)
	return c.Group(c.player)
}

// IsSynced implements part.Viewer.
func (r *typedRoom[S]) IsSynced() bool { return r.appendSyncView != nil }

// AppendSync implements part.Viewer.
func (r *typedRoom[S]) AppendSync(dst []byte, c *part.Context, player string) ([]byte, part.Scope) {
	ctx := r.prepareContext(c, player)
	dst = r.appendSyncView(dst, &r.state, ctx)
	return dst, ctx.scope
}

// View implements part.Viewer.
func (r *typedRoom[S]) View(c *part.Context, player string) part.Payload {
	var view Payload
	if r.view != nil {
		view, _, _ = r.view.call(&r.state, r.prepareContext(c, player), nil) // View has no error
	}
	return completeView(part.Payload(view), c.StreamOffset(), r.appendSyncView != nil)
}

// completeView adds the server's keys to the answer to join.
func completeView(view part.Payload, offset uint64, isSynced bool) part.Payload {
	if isSynced {
		view = view.With(delta.Marker, part.PayloadOf(true))
	}
	return view.WithOffset(offset)
}
