// Package typed is the private side of the game API: what package game shares with game/crowd and game/monitor, and hides from authors.
//
// game.Context embeds a [Context], and game.Handler a [Handler]. Neither has an exported field or method, so they add nothing to the public
// API. Only the functions of this package reach inside them.
package typed

import (
	"fmt"

	"gamed/internal/part"
	"gamed/internal/part/branch"
)

// Context is the private side of game.Context.
type Context struct {
	raw      *part.Context
	declared map[HandlerID]bool
	room     Room // nil in a player part
}

// Room is the room part whose handler is running.
type Room interface {
	// EncodeStanding returns the standing of the state as the handler has changed it so far.
	EncodeStanding(c AnyContext) part.Payload
}

// NewContext returns the context for one handler of a part that has the declared handlers.
func NewContext(raw *part.Context, declared map[HandlerID]bool, room Room) Context {
	return Context{raw: raw, declared: declared, room: room}
}

// AnyContext is a pointer to a struct that embeds [Context].
type AnyContext interface{ private() *Context }

func (c *Context) private() *Context { return c }

// Raw returns the runtime's context.
func Raw(c AnyContext) *part.Context { return c.private().raw }

// RoomOf returns the room part of a room's context.
func RoomOf(c AnyContext) Room { return c.private().room }

// Declares reports whether the part has a handler.
func Declares(c AnyContext, id HandlerID) bool { return c.private().declared[id] }

// RequireHandler panics if the part has no handler for the result of an action.
func RequireHandler(c AnyContext, kind, name string) {
	if id := (HandlerID{Kind: kind, Name: name}); !Declares(c, id) {
		panic(fmt.Sprintf("game: no handler receives the result: add %v to the part", id))
	}
}

// Audience returns the members of a room with branches, or nil in any other room.
func Audience(c AnyContext) *branch.Audience {
	audience, _ := Raw(c).Roster.(*branch.Audience)
	return audience
}

// OwnRoster returns the members of this room alone, without those of other branches.
func OwnRoster(c AnyContext) part.Roster {
	if audience := Audience(c); audience != nil {
		return audience.Roster
	}
	return Raw(c).Roster
}

// RequireLead fails a handler that runs in a branch or on an island. what names the thing that it needs.
func RequireLead(c AnyContext, what string) {
	if audience := Audience(c); audience != nil {
		audience.RequireLead(what)
	}
}

// RequireBranch fails a handler of a room with branches that does not run in a branch.
func RequireBranch(c AnyContext, what string) {
	if audience := Audience(c); audience != nil {
		audience.RequireBranch(what)
	}
}
