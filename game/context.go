package game

import (
	"cmp"
	"fmt"
	"iter"
	"log/slog"
	"math/rand/v2"
	"strings"
	"time"

	"gamed/internal/part"
	"gamed/internal/part/typed"
	"gamed/protocol"
)

// AnyContext is *RoomContext or *PlayerContext.
type AnyContext interface {
	anyPrivateContext
	baseContext() *Context
}

// Context provides the operations available to all handlers. It is valid only until the handler returns, and only in the handler's
// goroutine.
type Context struct {
	privateContext
	player string
	scope  part.Scope // what the callback of Sync has read about the member: nothing, the group or the name
}

// These are aliases so that embedding them exports nothing.
type (
	privateContext    = typed.Context
	anyPrivateContext = typed.AnyContext
)

// RoomContext is the context passed to a room's handlers.
type RoomContext struct{ Context }

// PlayerContext is the context passed to a player part's handlers.
type PlayerContext struct{ Context }

// workerContexts holds the contexts that a worker reuses, so that calls do not allocate them.
type workerContexts struct {
	room    RoomContext
	player  PlayerContext
	scratch []byte // the state that was encoded last
}

func contextsOf(c *part.Context) *workerContexts {
	contexts, ok := c.Typed.(*workerContexts)
	if !ok {
		contexts = new(workerContexts)
		c.Typed = contexts
	}
	return contexts
}

func (c *Context) baseContext() *Context { return c }

func (c *Context) raw() *part.Context { return typed.Raw(&c.privateContext) }

// Player returns the player who sent the event or left, or "" in a room's timer. In a player part it returns the part's player.
func (c *Context) Player() string {
	c.scope = part.ScopeMember
	return c.player
}

// From returns the part that sent the message. Without a message, as in a timer, it is the zero Address.
func (c *Context) From() Address {
	if c.raw().Message == nil {
		return Address{}
	}
	return Address(c.raw().Message.From)
}

// HasRole reports whether the caller's token has the role. Without authentication everybody has every role. If the caller has the role, the
// call is recorded in the audit log.
func (c *Context) HasRole(role string) bool {
	hasRole := c.raw().Message != nil && c.raw().Message.HasRole(role)
	if hasRole && role != part.GuestRole {
		c.raw().Audit.IsWanted = true
	}
	return hasRole
}

// Topic returns the part's topic, such as "button:red".
func (c *Context) Topic() string { return c.raw().Me.Topic }

// ID returns the topic's id, such as "red".
func (c *Context) ID() string {
	_, id, _ := protocol.SplitTopic(c.raw().Me.Topic)
	return id
}

// Now returns the time on the cluster's clock. Use it instead of time.Now. The clocks of two machines may differ by seconds, so a deadline
// taken from time.Now would be wrong after a move to another node. In gametest the clock is simulated.
func (c *Context) Now() time.Time { return c.raw().At }

// Age returns how long ago the client's call reached a node. Check deadlines against Now minus Age.
func (c *Context) Age() time.Duration { return c.raw().Age }

// Log returns a logger whose lines have the attributes game, topic, player and event. It follows the node's --log-format and --log-level,
// and gametest writes it to the test's log. A line is written immediately, even if the handler is rolled back afterwards. Each call
// allocates.
func (c *Context) Log() *slog.Logger {
	if c.raw().Supervisor == nil {
		return slog.Default()
	}
	return c.raw().Supervisor.Logger(c.player)
}

// Rand returns a random number generator that players cannot predict. In gametest it has a fixed seed.
func (c *Context) Rand() *rand.Rand { return c.raw().Rand }

// After runs the [OnTimer] of this name once, after d. If the timer is set already, the new time replaces the old one. Timers survive
// crashes and moves. After panics if the part has no such OnTimer.
//
// With a store, a distant timer does not keep its player or room in memory. It may then fire late, but before the next message is handled.
func (c *Context) After(name string, d time.Duration) {
	typed.RequireHandler(c, "game.OnTimer", name)
	c.raw().After(name, d)
}

// Cancel stops the timer of this name, if it is set.
func (c *Context) Cancel(name string) { c.raw().Cancel(name) }

// Durable delays the reply until the change is persisted in the store, if there is one. Messages that this handler sends with Deliver are
// durable too. While the store is down, the call fails with unavailable, and the client retries.
func (c *Context) Durable() { c.raw().Durable() }

// Close deletes the part after this handler, with its timers, tables and memberships. It first waits for all pending [OnDelivered] calls. A
// room's members get the push "ended" with the reason "closed".
func (c *Context) Close() { c.raw().Close() }

// ExpireAfter closes the part when it has been idle for d; see [Context.Close]. Each call, cast or delivered message resets the idle timer,
// and may extend it by up to d/16. Timers and ticks do not. With 0, the default, the part never expires.
func (c *Context) ExpireAfter(d time.Duration) { c.raw().ExpireAfter(d) }

// Caller identifies a call that is waiting for [Context.Reply]. Store it in the state, or in the argument of a task.
type Caller string

// Defer discards the result of this handler. The call stays pending until [Context.Reply], and is never executed again. Without a reply it
// fails with the code aborted: after 30 s, or after up to 15 minutes while tasks, Ask requests or messages are in flight.
func (c *Context) Defer() Caller {
	to := c.raw().Defer()
	return Caller(fmt.Sprintf("%d %t %s", to.Ref, to.Client, to.Session+"/"+to.Key))
}

// Reply completes a deferred call with v, or rejects it if err is not nil. The reply is final: an error that would make the client retry,
// such as that of a failed task, becomes aborted. Only the first reply counts.
//
// The client gets the text of err, so it must not contain secrets. Reply panics if caller is not a result of [Context.Defer].
func (c *Context) Reply(caller Caller, v any, err error) {
	var to part.Caller
	var sessionAndKey string
	if _, scanErr := fmt.Sscanf(string(caller), "%d %t %s", &to.Ref, &to.Client, &sessionAndKey); scanErr != nil {
		panic(fmt.Sprintf("game: Reply: %.80q is not a result of Defer", caller))
	}

	to.Session, to.Key, _ = strings.Cut(sessionAndKey, "/")
	if err != nil {
		a := errorAnswer(err)
		refuseDeferred(c.raw(), to, a.Code, a.Text)
		return
	}
	c.raw().ReplyTo(to, v)
}

// refuseDeferred rejects a deferred call.
func refuseDeferred(c *part.Context, to part.Caller, code protocol.Code, text string) {
	c.AddEffect(part.Effect{Kind: part.EffectReply, To: to, Reply: part.Failed(code, -1, text)})
}

// Option changes who gets a push, or what happens to it when a client reads slowly. [Latest], [Droppable], [To] and [Except] return
// options. A push with an option is outside the room's stream and has the offset 0: a disconnected member misses it.
type Option struct {
	class              part.Class
	key, group, except string
}

// Latest is for values of which only the newest matters, such as a position. If a client falls behind, only the newest push for each key in
// the topic stays queued. Pushes whose key is longer than 64 bytes are not coalesced.
func Latest(key string) Option {
	if len(key) > part.MaxLatestKey {
		return Option{}
	}
	return Option{class: part.ClassLatest, key: key}
}

// Droppable is for events that go stale quickly, such as a countdown. The server drops them when a client's queue is half full.
func Droppable() Option { return Option{class: part.ClassDroppable} }

// To sends only to the members who are in a group when the handler returns; see [RoomContext.SetGroup]. To("") sends to nobody.
func To(group string) Option { return Option{group: cmp.Or(group, noGroup)} }

// noGroup is a group without members. In an effect, the group "" would stand for all members.
const noGroup = "\xff"

// Except excludes one member, usually the one who caused the push.
func Except(player string) Option { return Option{except: player} }

// Broadcast pushes an event to all members, in order. Members who reconnect get what they missed, unless the push has an [Option].
//
// A push or reply is limited to 128 KiB, 4,090 values and 15 levels of nesting. A handler that exceeds a limit is rolled back, and its
// caller gets invalid.
func (c *RoomContext) Broadcast(event AnyName, v any, options ...Option) {
	if len(options) > 0 {
		c.pushOutsideStream("", eventName(event, v), v, options)
		return
	}
	c.raw().PushToStream(eventName(event, v), v, part.ClassKept)
}

// Send pushes an event to one member, in order with the room's other pushes. For a player who is not a member it does nothing. The push
// is outside the stream: a member who may have missed it gets the [View] as the push "state". That happens after a
// reconnect, a failover, a move of the room, or an overload. It has the limits of Broadcast.
func (c *RoomContext) Send(player string, event AnyName, v any, options ...Option) {
	if name := eventName(event, v); player != "" {
		c.pushOutsideStream(player, name, v, options)
	}
}

// pushOutsideStream pushes to one player, or with "" to all members that the options select.
func (c *RoomContext) pushOutsideStream(player, event string, v any, options []Option) {
	e := part.Effect{Kind: part.EffectSend, Event: event, Payload: part.PayloadOf(v), Address: part.Address{Player: player}}
	for _, o := range options {
		e.Class = cmp.Or(o.class, e.Class)
		e.Key = cmp.Or(o.key, e.Key)
		e.Group = cmp.Or(o.group, e.Group)
		e.Name = cmp.Or(o.except, e.Name)
	}
	c.raw().AddEffect(e)
}

// Offset returns the number of the last push in the stream. It is no count: after a power cut it jumps ahead by billions.
func (c *RoomContext) Offset() uint64 {
	typed.RequireBranch(c, "a stream")
	return c.raw().StreamOffset()
}

// SetTickInterval makes the room run [OnTick] every d, at most every 5 ms. 0 stops the ticks. They continue after a crash or a move. It
// panics if the room has no OnTick.
//
// While a room ticks, a client's cast costs only its handler: its change is saved with the next tick, and its pushes are sent then. This
// applies to casts that only change the state and push. If one fails, the others since the last tick run again. If a tick panics, they are
// rolled back with it. A crash or a move never reverts anything that a client has seen.
func (c *RoomContext) SetTickInterval(d time.Duration) {
	typed.RequireHandler(c, "game.OnTick", "")
	if d > 0 {
		d = max(d, minTickInterval)
	}
	c.raw().AddEffect(part.Effect{Kind: part.EffectTickInterval, After: d})
}

const minTickInterval = 5 * time.Millisecond

// Members returns the members in the order in which they joined. With branches it fails the handler: see [gamed/game/crowd.BranchMembers].
func (c *RoomContext) Members() iter.Seq[string] { return c.raw().Roster.Each }

// MemberCount returns the number of members, including spectators. With branches it is their sum, which is about a second old.
func (c *RoomContext) MemberCount() int { return c.raw().Roster.Len() }

// HasMember reports whether a player has joined, as a participant or a spectator.
func (c *RoomContext) HasMember(player string) bool { return c.raw().Roster.Has(player) }

// Remove ends a membership. The player gets the push "ended" with the reason "removed", and the client libraries do not rejoin. To keep the
// player out, return an error from [OnJoin]. Remove returns false if the player was not a member. The room's OnLeave does not run.
// A player who is away loses the right to return; see [Seats].
func (c *RoomContext) Remove(player string) bool {
	c.absentees().remove(player)
	return removeMember(c.raw(), player, part.EndRemoved)
}

// SetGroup puts a member into a group, such as a team. A member is in one group at most; "" is none. For a player who is not a member
// it does nothing.
func (c *RoomContext) SetGroup(player, group string) {
	raw := c.raw()
	wasSpectator := raw.Roster.Group(player) == Spectators
	if !raw.Roster.SetGroup(player, group) {
		return
	}

	raw.AddEffect(part.Effect{Kind: part.EffectGroup, Name: player})
	if wasSpectator || group == Spectators {
		raw.AddEffect(part.Effect{Kind: part.EffectSeat, Name: player})
	}
}

// Group returns a member's group. It also works in OnLeave.
func (c *RoomContext) Group(player string) string { return c.raw().Roster.Group(player) }

// GroupLen returns the number of members in a group. With branches it fails the handler: see [gamed/game/crowd.BranchGroupLen].
func (c *RoomContext) GroupLen(group string) int { return c.raw().Roster.GroupLen(group) }

// IsErased reports whether the player is being erased. In [OnClose], it distinguishes an erasure from Close and from an expiry.
func (c *PlayerContext) IsErased() bool { return c.raw().IsErased }

// IsBanned reports whether an operator's ban of the player is in force. A banned player cannot log in, but the player's parts still get
// timers, standings, queries and Deliver messages. Check it before you rank or pay a player.
func (c *PlayerContext) IsBanned() bool { return c.raw().IsBanned }

// HasSession reports whether the player is logged in.
func (c *PlayerContext) HasSession() bool { return c.raw().HasSession }

// OfflineSince returns when the player's connection broke, while the session waits for the client to resume. It is zero if the client is
// connected, and if there is no session.
func (c *PlayerContext) OfflineSince() time.Time { return c.raw().Membership.OfflineSince() }

// IsMember reports whether the player has joined the topic's room, as a participant or a spectator.
func (c *PlayerContext) IsMember() bool { return c.raw().Membership.IsMember(c.Topic()) }

// Push sends an event to the player's client on the topic "". It survives a reconnect. It has the limits of [RoomContext.Broadcast]. Pushes
// that other players cause are rate-limited to 4 KiB/s per game, with a burst of 32 KiB. Beyond that, the handler is rolled back, and a
// Deliver message is delayed.
func (c *PlayerContext) Push(event AnyName, v any) { c.raw().Push(eventName(event, v), v) }
