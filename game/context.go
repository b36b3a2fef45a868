package game

import (
	"fmt"
	"iter"
	"math/rand/v2"
	"strings"
	"time"

	"gamed/internal/part"
	"gamed/protocol"
)

// AnyContext is *RoomContext or *PlayerContext.
type AnyContext interface {
	common() *Context
}

// Context is what all handlers can do.
type Context struct {
	raw      *part.Context
	declared map[hook]bool // the handlers of this part
	player   string
	scope    part.Scope // what a function of Sync has learnt about its member
}

// RoomContext is what the handlers of a room can do.
type RoomContext struct {
	Context
	room anyRoom
}

// PlayerContext is what the handlers of a player part can do.
type PlayerContext struct{ Context }

// contexts belongs to a worker, so that a call allocates nothing for its context.
type contexts struct {
	room    RoomContext
	player  PlayerContext
	scratch []byte // the state that was encoded last
}

func contextsOf(c *part.Context) *contexts {
	all, ok := c.Typed.(*contexts)
	if !ok {
		all = new(contexts)
		c.Typed = all
	}
	return all
}

func (c *Context) common() *Context { return c }

// need panics if the part lacks the handler that would get the result of an action.
func (c *Context) need(kind, name string) {
	if h := (hook{kind, name}); !c.declared[h] {
		panic(fmt.Sprintf("game: no function gets the result: add %v to the part", h))
	}
}

// Player is who sent the event or left; "" in a room's timer. In a player part it is that player.
func (c *Context) Player() string {
	c.scope = part.ScopeMember
	return c.player
}

// From is the part that sent the message, if there is one.
func (c *Context) From() Address {
	if c.raw.Message == nil {
		return Address{}
	}
	return c.raw.Message.From
}

// HasRole checks the caller's token. Without authentication everybody has every role.
func (c *Context) HasRole(role string) bool {
	return c.raw.Message != nil && c.raw.Message.HasRole(role)
}

// Topic is the part's topic, such as "button:red".
func (c *Context) Topic() string { return c.raw.Me.Topic }

// ID is the topic's id, such as "red".
func (c *Context) ID() string {
	_, id, _ := protocol.SplitTopic(c.raw.Me.Topic)
	return id
}

// Now is the cluster's time. Use it instead of time.Now.
func (c *Context) Now() time.Time { return c.raw.At }

// Age is how long ago the client's call reached a node, or a repeated notice was first sent. Judge deadlines by Now minus Age.
func (c *Context) Age() time.Duration { return c.raw.Age }

// Rand returns a generator that players cannot predict. In gametest it has a fixed seed.
func (c *Context) Rand() *rand.Rand { return c.raw.Rand }

// After sets or replaces the timer of an [OnTimer]. Timers survive crashes.
func (c *Context) After(name string, d time.Duration) {
	c.need("OnTimer", name)
	c.raw.After(name, d)
}

// Cancel stops a timer.
func (c *Context) Cancel(name string) { c.raw.Cancel(name) }

// Durable makes the answer wait until the change is in the store, if there is one. What this handler Delivers is durable too.
func (c *Context) Durable() { c.raw.Durable() }

// Close deletes the part after this handler, with its timers, tables and memberships. It first waits for each [Delivered] that is due.
func (c *Context) Close() { c.raw.Close() }

// ExpireAfter closes the part when no message has come for d. With 0, the default, it stays for ever.
func (c *Context) ExpireAfter(d time.Duration) { c.raw.ExpireAfter(d) }

// Caller is a call that waits for [Context.Answer]. Keep it in the state, or in the argument of a task.
type Caller string

// Defer drops the result of this handler. Answer within 10 s, or the client gets unavailable.
func (c *Context) Defer() Caller {
	to := c.raw.Defer()
	return Caller(fmt.Sprintf("%d %t %s", to.Ref, to.Client, to.Session+"/"+to.Key))
}

// Answer answers a deferred call with v, or refuses it if err is not nil.
func (c *Context) Answer(caller Caller, v any, err error) {
	var to part.ReplyTo
	var who string
	if _, bad := fmt.Sscanf(string(caller), "%d %t %s", &to.Ref, &to.Client, &who); bad != nil {
		panic(fmt.Sprintf("game: Answer: %.80q is not a result of Defer", caller))
	}

	to.Session, to.Key, _ = strings.Cut(who, "/")
	if err != nil {
		a := refusal(err)
		c.raw.FailTo(to, a.Code, a.Text)
		return
	}
	c.raw.ReplyTo(to, v)
}

// Option takes a push out of the stream: a member whose connection is broken misses it.
type Option = part.Option

// Latest lets a slow client get only the newest push of each key (64 bytes at most).
func Latest(key string) Option { return part.Latest(key) }

// Droppable lets a slow client miss the push.
func Droppable() Option { return part.Droppable() }

// To sends only to one group.
func To(group string) Option { return part.To(group) }

// Except leaves one member out.
func Except(player string) Option { return part.Except(player) }

// Broadcast pushes to all members, in order; those who reconnect get what they missed. A push or answer may have 128 KiB.
func (c *RoomContext) Broadcast(event string, v any, options ...Option) {
	c.raw.Broadcast(event, v, options...)
}

// Send pushes to one member, outside the stream. A member who may have missed it gets the [View] after reconnecting.
func (c *RoomContext) Send(player, event string, v any, options ...Option) {
	c.raw.Send(player, event, v, options...)
}

// Offset is the number of the last push in the stream.
func (c *RoomContext) Offset() uint64 { return c.raw.StreamOffset() }

// Every sets the period of [OnTick]: 5 ms at least, 0 stops it. A crash may take back a second of ticks and casts, but no call or Deliver.
func (c *RoomContext) Every(d time.Duration) {
	c.need("OnTick", "")
	c.raw.Every(d)
}

// Members returns the members in the order of joining.
func (c *RoomContext) Members() iter.Seq[string] { return c.raw.Roster.Each }

// Len is the number of members.
func (c *RoomContext) Len() int { return c.raw.Roster.Len() }

// Has reports whether a player is a member.
func (c *RoomContext) Has(player string) bool { return c.raw.Roster.Has(player) }

// Remove ends a membership, if there is one. The room's OnLeave does not run.
func (c *RoomContext) Remove(player string) bool { return c.raw.Leave(player) }

// SetGroup moves a member into one group, such as a team; "" is none.
func (c *RoomContext) SetGroup(player, group string) { c.raw.SetGroup(player, group) }

// Group returns a member's group, also in OnLeave.
func (c *RoomContext) Group(player string) string { return c.raw.Roster.Group(player) }

// GroupLen is the number of members in a group.
func (c *RoomContext) GroupLen(group string) int { return c.raw.Roster.GroupLen(group) }

// HasSession reports whether the player is logged in.
func (c *PlayerContext) HasSession() bool { return c.raw.HasSession }

// IsMember reports whether the player has joined the topic's room.
func (c *PlayerContext) IsMember() bool { return c.raw.Membership.IsMember(c.Topic()) }

// Push pushes to the player's client on the topic "". It survives a reconnect.
func (c *PlayerContext) Push(event string, v any) { c.raw.Push(event, v) }
