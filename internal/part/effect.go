package part

import (
	"errors"
	"fmt"
	"time"

	"gamed/protocol"
)

// EffectKind says which action an Effect is.
type EffectKind uint8

// The kinds of effects. Each comment lists the fields of Effect that the kind uses.
const (
	EffectReply        EffectKind = iota + 1 // To, Reply: reply to a deferred message
	EffectPush                               // Event, Payload: push to the player's own stream
	EffectAsk                                // Address, Event, Payload, Name (tag), Island
	EffectCast                               // Address, Event, Payload
	EffectBroadcast                          // Event, Payload, Class: push to the room's stream
	EffectSend                               // Event, Payload, Name (except), Class, Key, Group, Address (only receiver): push with offset 0
	EffectStanding                           // Payload, IsQuiet: send to the player parts
	EffectTimer                              // Name, After
	EffectCancel                             // Name
	EffectCollect                            // Tally
	EffectJoined                             // Name: Roster.Join has added the member; the effect marks its position among the pushes
	EffectLeft                               // Name, Event (the EndReason): the same for Roster.Remove
	EffectWatch                              // Ref, Address; or Name (node)
	EffectWatchWorker                        // Ref, Name (node), Worker
	EffectUnwatch                            // Ref
	EffectStartTask                          // Event (task), Payload, Name (tag)
	EffectExpire                             // After; 0 or less: never
	EffectStopTask                           // Name (tag)
	EffectDeliver                            // Address, Event, Payload
	EffectGroup                              // Name: the member is in another group
	EffectTickInterval                       // After; 0 or less: no ticks
	EffectMirror                             // Payload
	EffectClose                              // delete the part after this handler
	EffectSkip                               // leave a gap in the room's stream
	EffectPlayTimer                          // Name, After
	EffectOpenRound                          // Name (round), After
	EffectShortenRound                       // Name (round), After
	EffectSeat                               // Name: the member has entered or left Spectators
)

// Class is the backpressure policy of a push that is not in a topic's ordered, replayable stream. It applies while the client is not
// reading.
type Class uint8

// The classes. Pushes of a stream, replies and pushes to a single player are always kept.
const (
	ClassKept      Class = iota // it is queued; on overflow, the server closes the connection (slow_consumer), and the client may resume
	ClassDroppable              // the server drops it first
	ClassLatest                 // a newer push with the same key replaces it
	ClassCorked                 // only in a stream: like ClassKept, but it may wait for the socket's next write
)

// MaxLatestKey is the longest key of game.Latest, in bytes.
const MaxLatestKey = 64

// Effect is one action that a handler asked for. Which fields are set depends on Kind.
type Effect struct {
	Kind    EffectKind
	IsQuiet bool
	Event   string
	Name    string
	Address Address
	Payload Payload
	To      Caller
	Reply   Reply
	After   time.Duration
	Class   Class
	Key     string
	Group   string
	Ref     uint64
	Worker  int
	Island  string
	Tally   *TallyRequest
}

// Outcome is everything that a handler asked for.
type Outcome struct {
	Reply        Reply
	Deferred     bool
	Forward      bool
	IsParked     bool     // the handler is rolled back, and runs again later: its addition to a tally needs a reply from the room
	CatchUp      bool     // with Forward: the room gets StandingEvent instead of the call
	Rewritten    *Message // with Forward: the room gets this event and payload; nil: those of the call
	Changed      bool
	MayChange    bool // the handler could have changed something, so it must not run again for this call
	Durable      bool
	FlushFirst   bool // persist the change before sending any output, as long as the store is healthy
	Undo         bool // the message is rejected, and the handler must be rolled back
	IsUnknown    bool // this version of the game has no handler for the message, timer or reply
	IsDeadLetter bool // keep this handler's rejected message for an operator
	IsSettled    bool // the player part needs no further standings
	HasDelivered bool // an effect is EffectDeliver
	Effects      []Effect
	Recovered    *Panic // a panic that the handler recovered from. It is reported, but causes no quarantine
	Exceeded     error  // a limit that the handler has exceeded; see Context.Judge
}

// Panic describes a panic of a game's code.
type Panic struct{ Cause, Stack string }

// Undone reports whether the runtime must roll the handler back, and only send its reply. m is the message, or nil if there is none. The
// reasons are:
//
//   - The handler of a typed game returned an error.
//   - The message was sent with Deliver and is rejected. Its sender compensates or retries.
//   - The code is of class retry, which guarantees the client that nothing was changed. The client then retries. If the change
//     stayed, it would happen again each time.
func (o *Outcome) Undone(m *Message) bool {
	a := &o.Reply
	if !a.Set || a.Code == protocol.CodeOK {
		return false
	}
	isDelivered := m != nil && m.IsDeliver
	return o.Undo || isDelivered || a.Code.Class() == protocol.ClassRetry
}

// AddEffect records an action, which the runtime applies after the handler has returned. Package game builds most effects itself. The
// other methods of Context are for those that the server's own parts need too.
func (c *Context) AddEffect(e Effect) { c.out.Effects = append(c.out.Effects, e) }

// Push (player part) sends an event to the player's own client, on topic "".
func (c *Context) Push(event string, v any) {
	c.AddEffect(Effect{Kind: EffectPush, Event: event, Payload: PayloadOf(v)})
}

// Ask sends a request to another part, which executes it at most once. The server retries it after a crash or a move of either side. The
// reply goes to OnReply with the tag, within AskTimeout.
func (c *Context) Ask(to Address, event string, v any, tag string) {
	c.AddEffect(Effect{Kind: EffectAsk, Address: to, Event: event, Payload: PayloadOf(v), Name: tag})
}

// Limits of Deliver.
const (
	MaxDelivery   = 64 << 10 // bytes of a payload
	MaxDeliveries = 256      // pending messages per receiver; calls that would add more fail with busy
)

// Deliver sends a message that another part executes exactly once; see game.Context.Deliver.
//
// The receiver's OnCall gets the message with [Message.IsDeliver] set. If the receiver rejects the message, all its changes are rolled
// back. What happens next depends on the code:
//
//   - busy or unavailable (class retry): the server delivers the message again a little later.
//   - The receiver's version of the game does not know the message, but the sender's does: the message waits for an upgrade.
//   - Any other code is a rejection. A panic counts as a rejection with [protocol.CodeInternal].
//
// A sender with [Capabilities.CheckOutcome] learns whether the message was executed or rejected. After a rejection it can refund the money.
// For other senders a rejection becomes a dead letter.
//
// Deliver panics when the payload is longer than MaxDelivery.
func (c *Context) Deliver(to Address, event string, v any) {
	p := OwnPayloadOf(v)
	if len(p) > MaxDelivery {
		panic(fmt.Sprintf("game: Deliver of %s: %d bytes, the limit is %d", event, len(p), MaxDelivery))
	}
	c.AddEffect(Effect{Kind: EffectDeliver, Address: to, Event: event, Payload: p})
	c.out.HasDelivered = true
}

// PublishStanding (room part) sends the result of Room.Standing to the player parts, not to their clients. It is not ordered relative to
// the pushes of the stream. A later Collect includes everything that the parts added to tallies when they got the standing.
// If isQuiet is set, the parts that have the previous standing run no hook.
func (c *Context) PublishStanding(standing Payload, isQuiet bool) {
	c.AddEffect(Effect{Kind: EffectStanding, Payload: standing, IsQuiet: isQuiet})
}

// Collect sends a request to the player parts on all nodes, and passes the sum of their replies to Room.OnTally. Only a room may call it.
// A request that closes a round first waits until the room's play clock is running, and until the calls that the nodes have already
// received are handled.
func (c *Context) Collect(request TallyRequest) {
	c.AddEffect(Effect{Kind: EffectCollect, Tally: &request})
}

// After sets the part's timer with that name. If the timer is set already, the new time replaces the old one.
func (c *Context) After(name string, d time.Duration) {
	c.AddEffect(Effect{Kind: EffectTimer, Name: name, After: d})
}

// Cancel stops a timer.
func (c *Context) Cancel(name string) { c.AddEffect(Effect{Kind: EffectCancel, Name: name}) }

// ExpireAfter makes the server delete the part when it has been idle for d. Each call, cast or delivered message resets the idle timer, and
// may extend it by up to d/16; timers and ticks do not. With 0 the part never expires, which is the default. Its state, tables, timers and
// monitors are deleted on all nodes, and a room loses its members. The next message creates a new part.
func (c *Context) ExpireAfter(d time.Duration) { c.AddEffect(Effect{Kind: EffectExpire, After: d}) }

// Errors of Tasks.Room.
var (
	ErrNoTask = errors.New("the game has no such task")
	ErrTasks  = errors.New("too many tasks are queued")
)
