package game

import (
	"fmt"
	"reflect"

	"gamed/internal/entity/part/codec"
	"gamed/protocol"
)

// Handler connects an event with the function that handles it. [On] and the functions below it make handlers; [RoomOf] and [PlayerOf]
// make a part of them. S is the type of the part's state, and C is *RoomContext or *PlayerContext.
type Handler[S any, C Contexts] struct {
	add func(*handlers[S, C])
}

// Contexts are the contexts that a handler can have.
type Contexts interface{ *RoomContext | *PlayerContext }

// None is the payload of an event that needs none, and the answer of one that has nothing to say.
type None = struct{}

// Rule says who may use an event, instead of only members of the room. Only its own player can call a player part, whatever the rule.
type Rule string

// Anyone lets players use an event without joining the room.
const Anyone Rule = "*"

// Role limits an event to players whose token has this role. They need not have joined.
func Role(name string) Rule { return Rule("role " + name) }

// On makes the handler of an event that clients may send. The function gets the state, which it may change, and the decoded payload. Its
// result is the answer. If it returns an error or panics, everything that it did is undone, and the client gets the error. Make errors with
// [Refuse].
func On[S any, C Contexts, In, Out any](event string, f func(*S, C, In) (Out, error), who ...Rule) Handler[S, C] {
	return handle(event, f, who, false)
}

// Read is On for a function that changes nothing, and therefore gets the state as a copy. The server then need not compare the state, which
// takes time when it is large.
func Read[S any, C Contexts, In, Out any](event string, f func(S, C, In) (Out, error), who ...Rule) Handler[S, C] {
	return handle(event, func(s *S, c C, in In) (Out, error) { return f(*s, c, in) }, who, true)
}

// OnJoin makes the function that runs when a player joins the room, after the player has become a member. If it returns an error, the player
// does not join. Every room has the events "join" and "leave", also without this function.
func OnJoin[S, In any](f func(*S, *RoomContext, In) error) Handler[S, *RoomContext] {
	h := newEvent(joinEvent, func(s *S, c *RoomContext, in In) (None, error) { return None{}, f(s, c, in) })
	return Handler[S, *RoomContext]{func(l *handlers[S, *RoomContext]) { put(l.special, joinEvent, h) }}
}

// OnLeave makes the function that runs when a player has left the room: the client called "leave", the session ended, or an operator closed
// the room.
func OnLeave[S any](f func(*S, *RoomContext)) Handler[S, *RoomContext] {
	h := newEvent(leaveEvent, func(s *S, c *RoomContext, _ None) (None, error) { f(s, c); return None{}, nil })
	return Handler[S, *RoomContext]{func(l *handlers[S, *RoomContext]) { put(l.special, leaveEvent, h) }}
}

// View makes the function that tells a member how the room looks now. Its result is the answer to "join". It is also the push "state",
// for a client that was away too long to get the pushes it missed. The server adds the offset from which the member gets the room's
// pushes.
func View[S, Out any](f func(S, *RoomContext) Out) Handler[S, *RoomContext] {
	h := newEvent(viewEvent, func(s *S, c *RoomContext, _ None) (Out, error) { return f(*s, c), nil })
	if k := reflect.TypeFor[Out]().Kind(); k != reflect.Struct && k != reflect.Map {
		panic("game: View must return a struct or a map, because the server adds the offset to it")
	}
	return Handler[S, *RoomContext]{func(l *handlers[S, *RoomContext]) { put(l.special, viewEvent, h) }}
}

// Receive makes the handler of an event that other parts send with Deliver. It runs exactly once for each message. Clients cannot send the
// event, so it may give money. If the function returns an error, the message is refused, and its sender learns that through [Delivered].
func Receive[S any, C Contexts, In any](event string, f func(*S, C, In) error) Handler[S, C] {
	h := newEvent(event, func(s *S, c C, in In) (None, error) { return None{}, f(s, c, in) })
	return Handler[S, C]{func(l *handlers[S, C]) { put(l.received, event, h) }}
}

// Delivered makes the function that learns the outcome of a message that this part sent with Deliver. sent is the message. refused is nil
// when the receiver has executed it; otherwise it says why not, and the function takes back what it sent.
func Delivered[S any, C Contexts, In any](event string, f func(s *S, c C, sent In, refused error)) Handler[S, C] {
	in := codecOf[In](event, codec.Own, true)
	return Handler[S, C]{func(l *handlers[S, C]) {
		put(l.delivered, event, func(s *S, c C, p Payload, refused error) {
			var sent In
			if err := read(in, p, &sent); err != nil { // the code has changed since the message was sent
				panic(fmt.Sprintf("game: outcome of %s: %v", event, err))
			}
			f(s, c, sent, refused)
		})
	}}
}

// OnTimer makes the function that runs when the timer with this name fires; see After.
func OnTimer[S any, C Contexts](name string, f func(*S, C)) Handler[S, C] {
	return Handler[S, C]{func(l *handlers[S, C]) { put(l.timers, name, f) }}
}

// OnTick makes the function that runs at each tick of the room; see Every.
func OnTick[S any](f func(*S, *RoomContext)) Handler[S, *RoomContext] { return OnTimer(tickTimer, f) }

// tickTimer is the name of OnTick among the timers.
const tickTimer = ".tick"

// OnConnection makes the function that runs when a player's connection breaks, and when the client is back. The player stays a member meanwhile.
// Use it for what others see, not for what counts; see [Dropper].
func OnConnection[S any](f func(s *S, c *RoomContext, isConnected bool)) Handler[S, *RoomContext] {
	return Handler[S, *RoomContext]{func(l *handlers[S, *RoomContext]) { l.connection = f }}
}

// The events that every room has, and the name of View among the special handlers.
const (
	joinEvent  = "join"
	leaveEvent = "leave"
	viewEvent  = "view"
)

// event is a handler with its codecs.
type event[S any, C Contexts] struct {
	call  func(s *S, c C, p Payload) (answer Payload, invalid, refused error)
	rule  Rule
	reads bool
}

func handle[S any, C Contexts, In, Out any](name string, f func(*S, C, In) (Out, error), who []Rule, reads bool) Handler[S, C] {
	if name == joinEvent || name == leaveEvent {
		panic("game: every room has the event " + name + " already: use OnJoin, OnLeave or View")
	}
	h := newEvent(name, f)
	h.reads = reads
	if len(who) > 1 {
		panic("game: " + name + " has two rules: use one")
	} else if len(who) == 1 {
		h.rule = who[0]
	}
	return Handler[S, C]{func(l *handlers[S, C]) { put(l.events, name, h) }}
}

func newEvent[S any, C Contexts, In, Out any](name string, f func(*S, C, In) (Out, error)) *event[S, C] {
	in, out := codecOf[In](name, codec.Message, true), codecOf[Out](name, codec.Message, false)
	return &event[S, C]{call: func(s *S, c C, p Payload) (answer Payload, invalid, refused error) {
		var v In
		if err := read(in, p, &v); err != nil {
			return nil, err, nil
		}
		result, err := f(s, c, v)
		if err != nil {
			return nil, nil, err
		}
		return codec.Append(out, make([]byte, 0, 64), &result), nil, nil
	}}
}

// read decodes a payload, which may be JSON.
func read[T any](c *codec.Codec, p Payload, v *T) error {
	b, err := protocol.Normalize(p)
	if err != nil {
		return fmt.Errorf("payload: %w", err)
	}
	return codec.Read(c, b, v)
}

// codecOf panics when a type cannot be encoded: the game has a mistake that shows at the start of the server, not at the first message.
func codecOf[T any](event string, use codec.Use, reads bool) *codec.Codec {
	c, err := codec.For(reflect.TypeFor[T](), use)
	if err == nil && reads && !c.Reads() {
		err = fmt.Errorf("%s has a field of type any, and the server cannot know what to read there: use a struct or game.Payload", reflect.TypeFor[T]())
	}
	if err != nil {
		panic("game: " + event + ": " + err.Error())
	}
	return c
}

// handlers are all handlers of a part, by event or name.
type handlers[S any, C Contexts] struct {
	state      *codec.Codec
	events     map[string]*event[S, C]
	special    map[string]*event[S, C] // of joinEvent, leaveEvent and viewEvent
	received   map[string]*event[S, C]
	delivered  map[string]func(*S, C, Payload, error)
	timers     map[string]func(*S, C)
	questions  map[string]*event[S, C]
	answers    map[string]func(s *S, c C, question Payload, status protocol.Code, answer Payload)
	seating    func(S) Seating
	open       func(*S, C, Labels) error // nil: the game has no lobby
	connection func(*S, C, bool)
	blank      uint64 // the sum of a new part's state, see part.sum
}

func newHandlers[S any, C Contexts](list []Handler[S, C]) *handlers[S, C] {
	l := &handlers[S, C]{state: codecOf[S]("state", codec.State, true), events: map[string]*event[S, C]{}, special: map[string]*event[S, C]{}, received: map[string]*event[S, C]{},
		delivered: map[string]func(*S, C, Payload, error){}, timers: map[string]func(*S, C){},
		questions: map[string]*event[S, C]{}, answers: map[string]func(*S, C, Payload, protocol.Code, Payload){}}
	for _, h := range list {
		h.add(l)
	}
	var s S
	codec.Init(l.state, &s)
	l.blank = sum(codec.Append(l.state, nil, &s))
	return l
}

func put[T any](to map[string]T, name string, h T) {
	if _, twice := to[name]; twice {
		panic("game: two handlers for " + name)
	}
	to[name] = h
}

// hasTimer implements timers.
func (l *handlers[S, C]) hasTimer(name string) bool { return l.timers[name] != nil }
