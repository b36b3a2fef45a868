package part

import (
	"errors"
	"fmt"
	"time"

	"gamed/internal/base/sched"
	"gamed/protocol"
)

// EffectKind says which action an Effect is.
type EffectKind uint8

// The kinds of effects. Each comment lists the fields of Effect that the kind uses.
const (
	EffectAnswer        EffectKind = iota + 1 // To, Answer: reply to a deferred message
	EffectPush                                // Event, Payload: push to the player's own stream
	EffectCall                                // Address, Event, Payload, Name (tag), Island
	EffectCast                                // Address, Event, Payload
	EffectBroadcast                           // Event, Payload, Class: push to the room's stream
	EffectAnnounce                            // Event, Payload, Name (except), Class, Key, Group, Address (only receiver): push with offset 0
	EffectStanding                            // Payload, IsQuiet: send to the player parts
	EffectTimer                               // Name, After
	EffectCancel                              // Name
	EffectCollect                             // Tally
	EffectJoined                              // Name: Roster.Join has added the member; the effect marks its position among the pushes
	EffectLeft                                // Name, Event (the EndReason): the same for Roster.Remove
	EffectMonitor                             // Ref, Address; or Name (node)
	EffectMonitorWorker                       // Ref, Name (node), Worker
	EffectDemonitor                           // Ref
	EffectGo                                  // Event (task), Payload, Name (tag)
	EffectExpire                              // After; 0 or less: never
	EffectStop                                // Name (tag)
	EffectDeliver                             // Address, Event, Payload
	EffectGroup                               // Name: the member is in another group
	EffectEvery                               // After; 0 or less: no ticks
	EffectMirror                              // Payload
	EffectClose                               // delete the part after this handler
	EffectSkip                                // leave a gap in the room's stream
	EffectPlayTimer                           // Name, After
	EffectOpenRound                           // Name (round), After
	EffectShortenRound                        // Name (round), After
	EffectSeat                                // Name: the member has entered or left SpectatorGroup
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

// MaxLatestKey is the longest key of Latest, in bytes.
const MaxLatestKey = 64

// Effect is one action that a handler asked for. Which fields are set depends on Kind.
type Effect struct {
	Kind    EffectKind
	IsQuiet bool
	Event   string
	Name    string
	Address Address
	Payload Payload
	To      ReplyTo
	Answer  Answer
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
	Answer       Answer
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
	a := &o.Answer
	if !a.Set || a.Code == protocol.CodeOK {
		return false
	}
	isDelivered := m != nil && m.Once
	return o.Undo || isDelivered || a.Code.Class() == protocol.ClassRetry
}

// Push (player part) sends an event to the player's own client, on topic "".
func (c *Context) Push(event string, v any) {
	c.addEffect(Effect{Kind: EffectPush, Event: event, Payload: PayloadOf(v)})
}

// Find asks whether a player is online, on any node. The result comes to Answered with the tag, like the reply to a call. It is {socket},
// which says whether the player's client is connected now, or CodeNotFound when the player has no session. Find works for players only. To
// learn about a room, call it with an event of its game.
func (c *Context) Find(player, tag string) { c.Call(Address{Player: player}, "find", nil, tag) }

// Call calls another part, at most once. The server retries the call after a crash or a move of either side. The reply goes to Answered
// with the tag, within CallTimeout.
func (c *Context) Call(to Address, event string, v any, tag string) {
	c.addEffect(Effect{Kind: EffectCall, Address: to, Event: event, Payload: PayloadOf(v), Name: tag})
}

// Cast sends a message to another part, at most once, without a reply.
func (c *Context) Cast(to Address, event string, v any) {
	c.addEffect(Effect{Kind: EffectCast, Address: to, Event: event, Payload: PayloadOf(v)})
}

// Limits of Deliver.
const (
	MaxDelivery   = 64 << 10 // bytes of a payload
	MaxDeliveries = 256      // pending messages per receiver; calls that would add more fail with busy
)

// KeepDeadLetter records a rejected Deliver message as a dead letter. The sender calls it in the handler that learns of the rejection.
func (c *Context) KeepDeadLetter() { c.out.IsDeadLetter = true }

// Deliver sends a message that another part executes exactly once, even if nodes crash, entities move or the network is partitioned. Use it
// for money:
//
//	p.balance -= amount
//	c.Changed()
//	c.Deliver(Address{Player: "bob", Topic: "bank:"}, "credit", NewMap().Int("amount", amount))
//
// The message is saved with this part's state as soon as the handler returns. The server retries until the receiver has executed it, for as
// long as the receiver is unreachable. Each receiver executes the messages in the order in which they were sent.
//
// The receiver's Call gets the message with [Message.Once] set. If the receiver rejects the message, all its changes are rolled back. What
// happens next depends on the code:
//
//   - busy or unavailable (class retry): the server delivers the message again a little later.
//   - The receiver's version of the game does not know the message, but the sender's does: the message waits for an upgrade.
//   - Any other code is a rejection. A panic counts as a rejection with [protocol.CodeInternal].
//
// A sender with [Capabilities.CheckOutcome] learns whether the message was executed or rejected. After a rejection it can refund the money.
// For other senders a rejection becomes a dead letter.
//
// Messages to an unreachable receiver are limited, so that they do not exhaust memory. When MaxDeliveries messages are pending for it, a
// command that would add one fails with busy, and all its changes are rolled back. Deliver panics when the payload is longer than
// MaxDelivery.
func (c *Context) Deliver(to Address, event string, v any) {
	p := OwnPayloadOf(v)
	if len(p) > MaxDelivery {
		panic(fmt.Sprintf("game: Deliver of %s: %d bytes, the limit is %d", event, len(p), MaxDelivery))
	}
	c.addEffect(Effect{Kind: EffectDeliver, Address: to, Event: event, Payload: p})
	c.out.HasDelivered = true
}

// PublishStanding (room part) sends the result of Room.Standing to the player parts, not to their clients. It is not ordered relative to
// the pushes of Broadcast. A later Collect includes everything that the parts added to tallies when they got the standing.
// If isQuiet is set, the parts that have the previous standing run no hook.
func (c *Context) PublishStanding(standing Payload, isQuiet bool) {
	c.addEffect(Effect{Kind: EffectStanding, Payload: standing, IsQuiet: isQuiet})
}

// Tally (player part) adds n to a counter of the topic's round. slot is 0 to TallySlots-1. It returns false when the round is already
// closed for this player. The part must then treat the player as too late.
func (c *Context) Tally(round string, slot int, n int64) bool {
	return c.Tallies.Add(c.Me.Topic, round, slot, n)
}

// Collect sends a request to the player parts on all nodes, and passes the sum of their replies to Collected. Only a room may call it.
// A request that closes a round first waits until the room's play clock is running, and until the calls that the nodes have already
// received are handled.
func (c *Context) Collect(request TallyRequest) {
	c.addEffect(Effect{Kind: EffectCollect, Tally: &request})
}

// After sets the part's timer with that name. If the timer is set already, the new time replaces the old one.
func (c *Context) After(name string, d time.Duration) {
	c.addEffect(Effect{Kind: EffectTimer, Name: name, After: d})
}

// Cancel stops a timer.
func (c *Context) Cancel(name string) { c.addEffect(Effect{Kind: EffectCancel, Name: name}) }

// ExpireAfter makes the server delete the part when it has been idle for d. Each call, cast or delivered message resets the idle timer, and
// may extend it by up to d/16; timers and ticks do not. With 0 the part never expires, which is the default. Its state, tables, timers and
// monitors are deleted on all nodes, and a room loses its members. The next message creates a new part.
func (c *Context) ExpireAfter(d time.Duration) { c.addEffect(Effect{Kind: EffectExpire, After: d}) }

// WillExpire reports whether a room has a positive ExpireAfter, including the running handler's changes.
func (c *Context) WillExpire() bool {
	willExpire := c.HasExpiry
	for i := range c.out.Effects {
		if e := &c.out.Effects[i]; e.Kind == EffectExpire {
			willExpire = e.After > 0
		}
	}
	return willExpire
}

// Errors of Go.
var (
	ErrNoTask  = errors.New("the game has no such task")
	ErrTasks   = errors.New("too many tasks are queued")
	ErrTaskArg = errors.New("the argument of a task is too long")
)

// MaxTaskArg is the longest argument of a task, in bytes.
const MaxTaskArg = 16 << 10

// Go starts a task of the part's game, as soon as the handler's changes are safe. The result comes to Answered with the tag, like the reply
// to a call. Its status is CodeBusy when too many tasks came at once. When the entity leaves the node, its tasks are cancelled: see
// Task.RestartOnFailover.
//
// Go returns ErrNoTask, ErrTasks or ErrTaskArg when it does not start the task.
func (c *Context) Go(task string, arg any, tag string) error {
	if err := c.Tasks.Room(c.Me, task); err != nil {
		return err
	}
	p := PayloadOf(arg)
	if len(p) > MaxTaskArg {
		return ErrTaskArg
	}
	c.addEffect(Effect{Kind: EffectGo, Event: task, Payload: p, Name: tag})
	return nil
}

// StopTask cancels all tasks that this part started with the tag, both queued and running ones. Answered is not called for them.
func (c *Context) StopTask(tag string) { c.addEffect(Effect{Kind: EffectStop, Name: tag}) }

// MaxMonitors is how many monitors one entity may have at a time. A player's entity shares this limit among all its parts.
const MaxMonitors = 1024

// ErrMonitors means that the entity has MaxMonitors monitors already.
var ErrMonitors = errors.New("too many monitors")

// Monitor tells the part once, through Part.Down, when another entity is down. A player is down when the session ends, whatever the topic
// of the address. A room is down when it has no members, no state and no timers any more. Both are also down when an operator ends them,
// when they are in quarantine, and when no node has their state any more. If the entity does not exist, it is down at once.
//
// An entity is not down when it moves, restarts after a panic, loses its worker, or when its copy takes over from a dead node. The
// monitor itself survives moves and crashes, like a timer. The only error is ErrMonitors.
func (c *Context) Monitor(a Address) (ref uint64, err error) {
	return c.addMonitorEffect(Effect{Kind: EffectMonitor, Address: a})
}

// MonitorNode is Monitor for a node. The node is down when the cluster continues without it: it was killed, stopped responding or was
// drained. A restarted node with the same name counts as another node.
func (c *Context) MonitorNode(name string) (ref uint64, err error) {
	return c.addMonitorEffect(Effect{Kind: EffectMonitor, Name: name})
}

// MonitorWorker is Monitor for one worker of a node. Workers are numbered from 0. The worker is down in two cases:
//
//   - Its node is down.
//   - A panic that no entity caught, or a handler that ended its goroutine, killed the worker (DownCrashed). The node has then already
//     restarted the worker with its entities, and those are not down.
//
// If the node has no such worker, the worker is down at once. With --dispatch per-player, workers that run a single entity have no
// number. If the worker dies before the node knows of the monitor, the part is not told.
func (c *Context) MonitorWorker(node string, worker int) (ref uint64, err error) {
	return c.addMonitorEffect(Effect{Kind: EffectMonitorWorker, Name: node, Worker: worker})
}

func (c *Context) addMonitorEffect(e Effect) (uint64, error) {
	if c.Watches >= MaxMonitors {
		return 0, ErrMonitors
	}
	c.Watches++
	e.Ref = 1 + sched.Rand().Uint64N(1<<53-1)
	c.addEffect(e)
	return e.Ref, nil
}

// Demonitor removes a monitor of this part. Part.Down is not called for it any more.
func (c *Context) Demonitor(ref uint64) { c.addEffect(Effect{Kind: EffectDemonitor, Ref: ref}) }

func (c *Context) addEffect(e Effect) { c.out.Effects = append(c.out.Effects, e) }
