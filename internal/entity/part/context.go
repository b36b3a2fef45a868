package part

import (
	cryptorand "crypto/rand"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"gamed/protocol"
)

// Context is how a handler acts: it answers, sends messages, sets timers. It is valid only while the handler runs, and only in the
// handler's goroutine. The server carries out the requested actions in order, after the handler has returned. If the handler panics, none
// of them happens.
type Context struct {
	Frame
	Roster      Roster // rooms: the members
	out         Outcome
	broadcasted uint64
	Typed       any // belongs to package game, which keeps its own contexts here between messages
}

// Frame is the runtime's part of a Context: what the server knows about the message that is being handled. Only runtimes use it.
type Frame struct {
	At         time.Time     // now, on the entity's clock
	Age        time.Duration // how long ago a node received the client's call
	Me         Address
	Message    *Message   // nil when the handler is not Call
	To         ReplyTo    // the caller that gets the answer
	Wants      bool       // the sender waits for an answer
	Offset     uint64     // rooms: the stream's position before the message
	Roster     Roster     // rooms: the members; it also implements Groups
	Entries    Entries    // rooms
	Tallies    Tallies    // player parts
	Membership Membership // player parts
	Rand       *rand.Rand
	HasSession bool // player parts: the player is logged in
	IsTick     bool
	Left       time.Duration // until the caller stops waiting; 0: the caller has no deadline
	Cluster    Cluster
	Watches    int // monitors that the entity has already
	Tasks      Tasks
	Delivery   uint64 // the id of the message of Deliver that is handled
}

// Roster is the list of a room's members. If the handler panics, the runtime undoes its changes.
type Roster interface {
	Len() int
	Has(player string) bool
	// Each calls f with each member, in the order in which they joined, until f returns false.
	Each(f func(player string) bool)
	// Join adds the sender of the message. It returns false when the sender is a member already, or is not a player.
	Join() bool
	// Remove ends a membership. It returns false when the player was not a member.
	Remove(player string) bool
}

// Tallies adds up what player parts count. If the handler panics, the runtime undoes what it added.
type Tallies interface {
	Add(topic, round string, slot int, n int64, name string) bool
}

// CallLimit is how long a call made by this handler waits for its answer. It is never longer than the handler's own caller waits.
func (f *Frame) CallLimit() time.Duration {
	if f.Left > 0 {
		return min(f.Left, CallTimeout)
	}
	return CallTimeout
}

// Cluster knows which node owns an entity.
type Cluster interface {
	// Where returns the name of the owner, or "" when the entity has none now, and whether the owner is this node.
	Where(a Address) (node string, here bool)
}

// Tasks runs the tasks that handlers start with Context.Go.
type Tasks interface {
	// Room reports whether the node accepts one more task of the topic's game: nil, ErrNoTask or ErrTasks.
	Room(topic, task string) error
}

// ReplyTo identifies a caller that still waits for an answer. It is a plain value, so a part may keep it in its state and answer later.
type ReplyTo struct {
	Key     string // the entity that waits
	Ref     uint64 // the call's number; the client's own number when Client is set
	Client  bool   // the entity waits on behalf of its client
	Session string // the client's session
}

// Answer is the result of a message: a payload, or a code with a text.
type Answer struct {
	Set     bool
	Code    protocol.Code // CodeOK, or why the message failed
	Payload Payload       // with CodeOK
	Text    string        // with any other code: an explanation for people
	Retry   time.Duration // with any other code: when to try again; below 0: no hint
}

// Now is the time on the cluster's clock. Use it instead of time.Now. The clocks of two machines may differ by seconds, so a deadline
// taken from time.Now would be wrong after a move to another node. In tests the clock is a fake one.
func (c *Context) Now() time.Time { return c.At }

// Age is how long ago a node first received the client's call. Usually that is a few milliseconds. It is longer when the player's owner
// was paused or died, and the call was sent again. A game that judges by time, such as a quiz with a deadline, takes Now minus Age as the
// time of the call.
func (c *Context) Age() time.Duration { return c.Frame.Age }

// Self is the address of the part that handles the message.
func (c *Context) Self() Address { return c.Me }

// Reply answers the message. v is a [Payload], a [*Map], or anything msgpack can encode (by reflection: not for hot paths).
// Only the first answer counts.
func (c *Context) Reply(v any) {
	c.ReplyPayload(PayloadOf(v))
}

// ReplyPayload answers with p as it is, without allocating. p may be the message's own payload.
func (c *Context) ReplyPayload(p Payload) {
	if a := c.unanswered(); a != nil {
		a.Set, a.Code, a.Payload = true, protocol.CodeOK, p
	}
}

// Fail refuses the message with a code and a text for people. A code of class retry (busy, unavailable) promises that nothing was
// changed, so the client may send the same call again.
func (c *Context) Fail(code protocol.Code, format string, args ...any) {
	text := format
	if len(args) > 0 {
		text = fmt.Sprintf(format, args...)
	}
	c.FailRetry(code, -1, text)
}

// FailRetry is Fail with a hint when the client should try again. With a negative retry the handler gives no hint.
func (c *Context) FailRetry(code protocol.Code, retry time.Duration, text string) {
	if a := c.unanswered(); a != nil {
		*a = Answer{Set: true, Code: code, Text: text, Retry: retry}
	}
}

// unanswered returns the place for the answer. It returns nil when the message is answered already, or when the answer was deferred or
// forwarded.
func (c *Context) unanswered() *Answer {
	if c.out.Answer.Set || c.out.Deferred || c.out.Forward {
		return nil
	}
	return &c.out.Answer
}

// Defer lets the part answer later, with ReplyTo or FailTo. Keep the returned value until then. A client's call that is not answered
// within 10 s fails with unavailable.
func (c *Context) Defer() ReplyTo {
	c.out.Deferred = true
	return c.To
}

// ReplyTo answers a deferred message.
func (c *Context) ReplyTo(to ReplyTo, v any) {
	c.add(Effect{Kind: EffectAnswer, To: to, Answer: Answer{Set: true, Code: protocol.CodeOK, Payload: PayloadOf(v)}})
}

// FailTo fails a deferred message.
func (c *Context) FailTo(to ReplyTo, code protocol.Code, text string) {
	c.add(Effect{Kind: EffectAnswer, To: to, Answer: Answer{Set: true, Code: code, Text: text, Retry: -1}})
}

// PassTo answers a deferred message with the result of another call. Pass on the status and payload that Answered got.
func (c *Context) PassTo(to ReplyTo, status protocol.Code, p Payload) {
	a := Answer{Set: true, Code: status, Payload: p.Clone(), Retry: -1}
	if status != protocol.CodeOK {
		if f, ok := protocol.ParseFailure(p); ok {
			a.Text = f.Message
			if f.HasRetry {
				a.Retry = time.Duration(f.RetryMS) * time.Millisecond
			}
		}
		a.Payload = nil
	}
	c.add(Effect{Kind: EffectAnswer, To: to, Answer: a})
}

// Forward (player part) passes the message on to the topic's room. The room then answers the client. The room executes
// the call once, but this handler may run again if a node fails before the answer. So do not take a fee here: use Deliver for that.
func (c *Context) Forward() { c.out.Forward = true }

// BriefEvent is the event with which CatchUp asks the room, and the tag with which Answered gets the answer.
const BriefEvent = ".brief"

// CatchUp (player part) asks the room what its members' parts should know, unless the part did so within a second. It reports whether it
// asks. In a client's call the runtime then drops the handler's answer, and executes the call again after Answered.
func (c *Context) CatchUp() bool {
	isClients := c.Message != nil && c.Message.Client
	if isClients && !c.Wants || !c.Membership.MayCatchUp(c.Me.Topic) { // a cast cannot wait
		return false
	}
	if isClients {
		c.out.Forward, c.out.CatchUp = true, true
	} else {
		c.Call(Address{Topic: c.Me.Topic}, BriefEvent, nil, BriefEvent)
	}
	return true
}

// Changed says that the handler changed the state that Snapshot returns. Without it the change is lost.
func (c *Context) Changed() { c.out.Changed = true }

// Durable makes the answer wait until the change is in the database, if the server has one. It implies Changed.
func (c *Context) Durable() { c.out.Changed, c.out.Durable = true, true }

// Push (player part) sends an event to the player's own client, on topic "".
func (c *Context) Push(event string, v any) {
	c.add(Effect{Kind: EffectPush, Event: event, Payload: PayloadOf(v)})
}

// Where returns the name of the node that owns the entity of an address, or "" when no node has it now. here reports whether it is this
// node. The entity may move to another node at any time.
func (c *Context) Where(a Address) (node string, here bool) { return c.Cluster.Where(a) }

// Find asks whether a player is online, on any node. The result comes to Answered with the tag, like the answer to a call. It is
// {socket}, which says whether the player's client is connected now, or CodeNotFound when the player has no session. Find works for
// players only. To learn about a room, call it with an event of its game.
func (c *Context) Find(player, tag string) { c.Call(Address{Player: player}, "find", nil, tag) }

// Call calls another part, at most once. The answer comes to Answered with the tag, within CallTimeout. If this handler serves a call
// itself, the new call waits no longer than that call's caller does. So no handler runs for a caller that has given up.
func (c *Context) Call(to Address, event string, v any, tag string) {
	c.add(Effect{Kind: EffectCall, Address: to, Event: event, Payload: PayloadOf(v), Name: tag})
}

// Cast sends a message to another part, at most once, without an answer.
func (c *Context) Cast(to Address, event string, v any) {
	c.add(Effect{Kind: EffectCast, Address: to, Event: event, Payload: PayloadOf(v)})
}

// Limits of Deliver.
const (
	MaxDelivery   = 64 << 10 // bytes of a payload
	MaxDeliveries = 256      // messages that may wait for one receiver; beyond it, commands that send it more are answered busy
)

// Deliver sends a message that another part executes exactly once, even if nodes crash, entities move or the network is cut. Use it for
// money:
//
//	p.balance -= amount
//	c.Changed()
//	c.Deliver(Address{Player: "bob", Topic: "bank:"}, "credit", NewMap().Int("amount", amount))
//
// The message belongs to this part's state as soon as the handler returns. The server sends it again until the receiver has executed it.
// This takes as long as the receiver is unreachable. One receiver executes the messages in the order in which they were sent.
//
// The receiver's Call gets the message with [Message.Once] set. If the receiver fails the message, all its changes are undone. What
// happens next depends on the code:
//
//   - busy or unavailable (class retry): the server delivers the message again a little later.
//   - Any other code is a refusal. A panic counts as a refusal with [protocol.CodeInternal].
//
// A sender that is a [Deliverer] learns whether the message was executed or refused. After a refusal it can take the money back.
//
// Messages to an unreachable receiver are limited, so that they do not fill the memory. When MaxDeliveries messages wait for it, a
// command that would add one is answered busy, and all its changes are undone. Deliver panics when the payload is longer than
// MaxDelivery.
func (c *Context) Deliver(to Address, event string, v any) {
	p := PayloadOf(v)
	if len(p) > MaxDelivery {
		panic(fmt.Sprintf("game: Deliver of %s: %d bytes, the limit is %d", event, len(p), MaxDelivery))
	}
	c.add(Effect{Kind: EffectDeliver, Address: to, Event: event, Payload: p})
	c.out.HasDelivered = true
}

// Notify (room part) sends an event to the player parts of all members, not to their clients. It has no order relative to the pushes of
// Broadcast. A Collect after Notify includes everything that the player parts did when they got the event.
func (c *Context) Notify(event string, v any) {
	c.add(Effect{Kind: EffectNotify, Event: event, Payload: PayloadOf(v)})
}

// Tally (player part) adds n to a counter of the topic's round. slot is 0 to TallySlots-1. It returns false when the round is already
// closed for this player. The part must then treat the player as too late.
func (c *Context) Tally(round string, slot int, n int64) bool {
	return c.Tallies.Add(c.Me.Topic, round, slot, n, "")
}

// TallyName is Tally of 1, and also records the player's name. A tally keeps the first TallyNames names.
func (c *Context) TallyName(round string, slot int) bool {
	return c.Tallies.Add(c.Me.Topic, round, slot, 1, c.Me.Player)
}

// Collect (room part) closes a round on every partition, adds up the counters and brings the sum to Collected.
func (c *Context) Collect(round string) {
	c.add(Effect{Kind: EffectCollect, Name: round})
}

// PeekPrefix before the name of a round makes Collect leave the round open.
const PeekPrefix = "\xff"

// Peeked returns the round that a Collect with this name adds up.
func Peeked(name string) (round string, isPeek bool) { return strings.CutPrefix(name, PeekPrefix) }

// After sets the part's timer with that name. If the timer is set already, the new time replaces the old one.
func (c *Context) After(name string, d time.Duration) {
	c.add(Effect{Kind: EffectTimer, Name: name, After: d})
}

// Cancel stops a timer.
func (c *Context) Cancel(name string) { c.add(Effect{Kind: EffectCancel, Name: name}) }

// ExpireAfter makes the server delete the part when it has been idle for d. Each call, cast or delivered message starts the time anew, and may add
// a sixteenth to it; timers and ticks do not. With 0 the part stays for ever, which is the default. Its state, tables, timers and monitors are
// deleted on all nodes, and a room loses its members. The next message meets a new part.
func (c *Context) ExpireAfter(d time.Duration) { c.add(Effect{Kind: EffectExpire, After: d}) }

// Errors of Go.
var (
	ErrNoTask  = errors.New("the game has no such task")
	ErrTasks   = errors.New("too many tasks wait")
	ErrTaskArg = errors.New("the argument of a task is too long")
)

// MaxTaskArg is the longest argument of a task, in bytes.
const MaxTaskArg = 16 << 10

// Go starts a task of the part's game, as soon as the handler's changes are safe. The result comes to Answered with the tag, like the
// answer to a call. Its status is CodeBusy when too many tasks came at once. When the entity leaves the node, its tasks end: see
// Task.Again.
//
// Go returns ErrNoTask, ErrTasks or ErrTaskArg when it does not start the task.
func (c *Context) Go(task string, arg any, tag string) error {
	if err := c.Tasks.Room(c.Me.Topic, task); err != nil {
		return err
	}
	p := PayloadOf(arg)
	if len(p) > MaxTaskArg {
		return ErrTaskArg
	}
	c.add(Effect{Kind: EffectGo, Event: task, Payload: p, Name: tag})
	return nil
}

// StopTask ends all tasks that this part started with the tag, both waiting and running ones. Answered is not called for them.
func (c *Context) StopTask(tag string) { c.add(Effect{Kind: EffectStop, Name: tag}) }

// MaxMonitors is how many monitors one entity may have at a time. A player's entity shares this limit among all its parts.
const MaxMonitors = 1024

// ErrMonitors says that the entity has MaxMonitors monitors already.
var ErrMonitors = errors.New("too many monitors")

// Monitor tells the part once, through Downed, when another entity is down. A player is down when the session ends, whatever the topic of
// the address. A room is down when it has no members, no state and no timers any more. Both are also down when an operator ends them,
// when they are in quarantine, and when no node has their state any more. If the entity does not exist, it is down at once.
//
// An entity is not down when it moves, restarts after a panic, loses its worker, or when its copy takes over from a dead node. The
// monitor itself survives moves and crashes, like a timer. The only error is ErrMonitors.
func (c *Context) Monitor(a Address) (ref uint64, err error) {
	return c.monitor(Effect{Kind: EffectMonitor, Address: a})
}

// MonitorNode is Monitor for a node. The node is down when the cluster continues without it: it was killed, fell silent or was drained. A
// restarted node with the same name counts as another node.
func (c *Context) MonitorNode(name string) (ref uint64, err error) {
	return c.monitor(Effect{Kind: EffectMonitor, Name: name})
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
	return c.monitor(Effect{Kind: EffectMonitorWorker, Name: node, Worker: worker})
}

func (c *Context) monitor(e Effect) (uint64, error) {
	if c.Watches >= MaxMonitors {
		return 0, ErrMonitors
	}
	c.Watches++
	e.Ref = 1 + rand.Uint64N(1<<53-1)
	c.add(e)
	return e.Ref, nil
}

// Demonitor removes a monitor of this part. Downed is not called for it any more.
func (c *Context) Demonitor(ref uint64) { c.add(Effect{Kind: EffectDemonitor, Ref: ref}) }

func (c *Context) add(e Effect) { c.out.Effects = append(c.out.Effects, e) }

// Begin resets the context for one message and returns its frame, which the runtime fills in. Only runtimes call it.
func (c *Context) Begin() *Frame {
	c.Again()
	c.Frame, c.Roster = Frame{}, (*members)(c)
	return &c.Frame
}

// Again resets the context but keeps its frame, of which the runtime changes only what is new. Only runtimes call it.
func (c *Context) Again() *Frame {
	o := &c.out
	if len(o.Effects) > 0 {
		clear(o.Effects)
		o.Effects = o.Effects[:0]
	}
	o.Answer = Answer{}
	o.Deferred, o.Forward, o.CatchUp, o.Changed, o.Durable, o.Undo, o.HasDelivered = false, false, false, false, false, false, false
	c.broadcasted = 0
	return &c.Frame
}

// Outcome is everything that the handler asked for. Only runtimes read it. It is valid until the next Begin.
func (c *Context) Outcome() *Outcome { return &c.out }

// NewRand returns a generator for Frame.Rand. Its output does not reveal its seed, so a player cannot compute the next card.
func NewRand() *rand.Rand {
	var seed [32]byte
	_, _ = cryptorand.Read(seed[:])        // never fails
	return rand.New(rand.NewChaCha8(seed)) //nolint:gosec // ChaCha8 is a strong generator
}

// Failed makes an answer with an error code. With a negative retry it gives no hint when to try again.
func Failed(code protocol.Code, retry time.Duration, text string) Answer {
	return Answer{Set: true, Code: code, Text: text, Retry: retry}
}
