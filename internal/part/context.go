package part

import (
	cryptorand "crypto/rand"
	"fmt"
	"math/rand/v2"
	"time"

	"gamed/protocol"
)

// Context lets a handler reply, send messages and set timers. It is valid only while the handler runs, and only in the handler's goroutine.
// The server applies the requested actions in order, after the handler has returned. If the handler panics, none of them happens.
type Context struct {
	Frame
	out          Outcome
	streamPushes uint64
	Supervisor   Supervisor // nil outside the runtime
	Typed        any        // belongs to package game, which keeps its own contexts here between messages
}

// Frame is the runtime's part of a Context: what the server knows about the message that is being handled.
type Frame struct {
	At         time.Time     // now, on the entity's clock
	Age        time.Duration // since a node first received the client's call
	Me         Address
	Message    *Message   // nil when the handler is not OnCall
	To         Caller     // the caller that gets the reply
	Wants      bool       // the sender waits for a reply
	Offset     uint64     // rooms: the stream's position before the message
	Roster     Roster     // rooms: the members
	Entries    Entries    // rooms
	Clock      PlayClock  // rooms
	MayBeQuiet *bool      // rooms: the game has asked for a quiet standing before, since the room was loaded
	Tallies    Tallies    // player parts
	Membership Membership // player parts
	Identity   *Identity  // player parts; nil: the player has no session
	Rand       *rand.Rand
	HasSession bool // player parts: the player is logged in
	IsErased   bool // player parts: the player is being erased
	IsBanned   bool // player parts: an operator's ban is in force
	HasState   bool // the part has a committed state
	HasExpiry  bool // rooms: an earlier handler has set a positive ExpireAfter
	IsTick     bool // the handler is Room.OnTick
	IsInput    bool // the message is a client's cast to a room that ticks. The part's state may be newer than its snapshot
	IsUnsaved  bool // the change that sent the Deliver message may not be persisted yet
	Cluster    Cluster
	Watches    int // monitors that the entity has already
	Tasks      Tasks
	Audit      Audit
	Delivery   uint64 // the id of the Deliver message being handled
}

// Roster is the list of a room's members. If the handler panics, the runtime rolls back its changes.
type Roster interface {
	Len() int
	Has(player string) bool
	// Each calls f with each member, in the order in which they joined, until f returns false.
	Each(f func(player string) bool)
	// Join adds the sender of the message. It returns false when the sender is a member already, or is not a player.
	Join() bool
	// Remove ends a membership. It returns false when the player was not a member.
	Remove(player string) bool
	// Group returns the group of a member, or of the player who is just leaving.
	Group(player string) string
	GroupLen(group string) int
	// SetGroup returns false when nothing changed.
	SetGroup(player, group string) bool
}

// Tallies adds up what player parts count. If the handler panics, the runtime rolls back what the handler added.
type Tallies interface {
	Add(topic, round string, slot int, n int64) bool
	SetScore(topic, round string, s Scored) bool // a negative score removes the player's score
	WasLeftOut(u Uncounted) bool
}

// Cluster knows which node owns an entity.
type Cluster interface {
	// Locate returns the name of the owner, or "" when the entity has none now.
	Locate(a Address) (node string)
	// Island returns the name of this cluster, and whether its policy for network partitions is quorum.
	Island() (name string, hasQuorum bool)
	// IsIsland reports whether the operator has configured this cluster as an island: one of several clusters that share a show's players.
	IsIsland() bool
}

// Tasks runs the tasks that handlers start with EffectStartTask.
type Tasks interface {
	// Room reports whether the node accepts one more task of this part: nil, ErrNoTask or ErrTasks.
	Room(owner Address, task string) error
}

// Caller identifies a caller that is still waiting for a reply. It is a plain value, so a part may store it in its state and reply later.
type Caller struct {
	Key     string // the entity that waits
	Ref     uint64 // the call's ref; the client's own ref when Client is set
	Client  bool   // the entity waits on behalf of its client
	Session string // the client's session
}

// Reply is the result of a message: a payload, or a code with a text.
type Reply struct {
	Set     bool
	Code    protocol.Code // CodeOK, or why the message failed
	Payload Payload       // with CodeOK
	Text    string        // with any other code: a human-readable explanation
	Retry   time.Duration // with any other code: the retry delay; below 0: no hint

	IsUncached bool `msgpack:"-"` // the reply is not cached, so a retry runs the handler again
}

// Now is the time on the cluster's clock. Use it instead of time.Now. The clocks of two machines may differ by seconds, so a deadline
// taken from time.Now would be wrong after a move to another node. In tests the clock is a fake one.
func (c *Context) Now() time.Time { return c.At }

// Reply replies to the message. v is a [Payload], a [*Map], or anything msgpack can encode (by reflection: not for hot paths). Only the
// first reply counts.
func (c *Context) Reply(v any) {
	c.ReplyPayload(PayloadOf(v))
}

// ReplyPayload replies with p as it is, without allocating. p may be the message's own payload.
func (c *Context) ReplyPayload(p Payload) {
	if a := c.replySlot(); a != nil {
		a.Set = true
		a.Code = protocol.CodeOK
		a.Payload = p
	}
}

// Fail rejects the message with a code and a human-readable message. A code of class retry (busy, unavailable) guarantees that nothing was
// changed, so the client may retry.
func (c *Context) Fail(code protocol.Code, format string, args ...any) {
	text := format
	if len(args) > 0 {
		text = fmt.Sprintf(format, args...)
	}
	if a := c.replySlot(); a != nil {
		*a = Failed(code, -1, text)
	}
}

// replySlot returns where to store the reply. It returns nil when the message has a reply already, or when the reply was
// deferred or forwarded.
func (c *Context) replySlot() *Reply {
	if c.out.Reply.Set || c.out.Deferred || c.out.Forward {
		return nil
	}
	return &c.out.Reply
}

// Defer lets the part reply later, with ReplyTo or another EffectReply. Keep the returned value until then. The call is never executed
// again: if the reply is of class retry, or does not come in time (see DeferTimeout), the caller gets aborted.
func (c *Context) Defer() Caller {
	c.out.Deferred = true
	return c.To
}

// ReplyTo replies to a deferred message.
func (c *Context) ReplyTo(to Caller, v any) {
	c.AddEffect(Effect{Kind: EffectReply, To: to, Reply: Reply{Set: true, Code: protocol.CodeOK, Payload: PayloadOf(v)}})
}

// ReplyToPoll is ReplyTo for an idempotent call of a client to a room, such as a long poll. As with a read, neither the room nor the
// session caches the reply, and a retry runs the handler again.
func (c *Context) ReplyToPoll(to Caller, p Payload) {
	c.AddEffect(Effect{Kind: EffectReply, To: to, Reply: Reply{Set: true, Code: protocol.CodeOK, Payload: p, IsUncached: true}})
}

// Forward (player part) passes the message on to the topic's room. The room then replies to the client. The room executes the call once,
// but this handler may run again if a node fails before the reply. So do not charge a fee here: use Deliver for that.
func (c *Context) Forward() { c.out.Forward = true }

// StandingEvent is the event with which a player's entity asks a room for its standing.
const StandingEvent = ".standing"

// Changed records that the handler changed the state that Snapshot returns. Without it the change is lost.
func (c *Context) Changed() { c.out.Changed = true }

// Durable delays the reply until the change is persisted in the store, if the server has one. It implies Changed.
func (c *Context) Durable() {
	c.out.Changed = true
	c.out.Durable = true
}

// Begin resets the context for one message and returns its frame, which the runtime fills in.
func (c *Context) Begin() *Frame {
	c.Again()
	c.Frame = Frame{}
	return &c.Frame
}

// Again resets the context but keeps its frame, so that the runtime only updates the fields that change.
func (c *Context) Again() *Frame {
	o := &c.out
	if len(o.Effects) > 0 {
		clear(o.Effects)
		o.Effects = o.Effects[:0]
	}

	o.Reply = Reply{}
	o.IsUnknown = false
	o.MayChange = false
	o.FlushFirst = false
	o.Rewritten = nil
	o.Recovered = nil
	o.Exceeded = nil
	o.Deferred = false
	o.Forward = false
	o.CatchUp = false
	o.IsParked = false
	o.Changed = false
	o.Durable = false
	o.Undo = false
	o.HasDelivered = false
	o.IsSettled = false
	o.IsDeadLetter = false
	c.streamPushes = 0
	c.Audit = Audit{IsOn: c.Audit.IsOn}
	return &c.Frame
}

// Outcome is everything that the handler asked for. It is valid until the next Begin.
func (c *Context) Outcome() *Outcome { return &c.out }

// NewRand returns a generator for Frame.Rand. Its output does not reveal its seed, so a player cannot compute the next card.
func NewRand() *rand.Rand {
	var seed [32]byte
	_, _ = cryptorand.Read(seed[:])        // never fails
	return rand.New(rand.NewChaCha8(seed)) // ChaCha8 is a strong generator
}

// Failed returns a Reply with an error code. A negative retry means no retry hint.
func Failed(code protocol.Code, retry time.Duration, text string) Reply {
	return Reply{Set: true, Code: code, Text: text, Retry: retry}
}
