package game

import (
	"fmt"
	"reflect"
	"strings"
	"time"

	"gamed/internal/part"
	"gamed/internal/part/codec"
	"gamed/internal/part/typed"
	"gamed/internal/wire/delta"
)

// Handler is one function of a part whose state is S. Pass it to [RoomOf] or [PlayerOf].
type Handler[S any, C AnyContext] struct {
	privateHandler[S, C]
	register func(*handlers[S, C]) // nil if package crowd or monitor has made the handler
}

// privateHandler is an alias so that the field which embeds it is not exported.
type privateHandler[S, C any] = typed.Handler[S, C]

func newHandler[S any, C AnyContext](id handlerID, register func(*handlers[S, C])) Handler[S, C] {
	h := Handler[S, C]{register: register}
	typed.Declare(&h, id, nil)
	return h
}

type handlerID = typed.HandlerID

// Rule determines who may send an event: [Anyone], [Members] or a [Role]. Without a rule, it is Members in a room, and Anyone in a player
// part. Any other value is a mistake, also the empty string, and makes [On] and [Read] panic.
type Rule string

// Anyone admits all players, even if they have not joined. Members admits only those who have joined the topic's room, and admits
// [Spectators] only to the handlers of [Read]. Both mean the same in a room and in a player part.
const (
	Anyone  Rule = "*"
	Members Rule = "members"
)

const rolePrefix = "role "

// Role admits players whose token has this role. They need not have joined.
func Role(name string) Rule { return Rule(rolePrefix + name) }

// checkRule panics on a rule that is not known. A plain "host" compiles as a Rule, and must not admit anybody.
func checkRule(event string, rule Rule) Rule {
	switch role, isRole := strings.CutPrefix(string(rule), rolePrefix); {
	case isRole && role == "": // every player without a role would have it
		panic("game: " + event + ": the name in game.Role is empty: name a role, or use game.Anyone")
	case !isRole && rule != Anyone && rule != Members:
		panic(fmt.Sprintf("game: %s: unknown access rule %q: use game.Anyone, game.Members or game.Role(name)", event, rule))
	}
	return rule
}

// On handles a client event. The result of f is the reply. A payload that does not match In is rejected as invalid, and f does not run. If
// f returns an error, its changes are rolled back, and the client gets invalid or the code passed to [Refuse]. If f panics, the client gets
// internal. The reply has the limits of [RoomContext.Broadcast]. See [Rule] for who may call.
//
// On panics if the event is "join" or "leave" or begins with a dot, if its rule is unknown or there are several, or if In or Out cannot be
// encoded.
func On[S any, C AnyContext, In, Out any, E Name[In]](event E, f func(*S, C, In) (Out, error), who ...Rule) Handler[S, C] {
	return clientHandler(newEventHandler(string(event), fromClients, f), who)
}

// Read is like On, for a read-only function. f must not modify the state, including its maps and slices. Read is faster than On, and
// spectators may call the event.
func Read[S any, C AnyContext, In, Out any, E Name[In]](event E, f func(S, C, In) (Out, error), who ...Rule) Handler[S, C] {
	return clientHandler(newReadOnlyHandler(string(event), fromClients, f), who)
}

func clientHandler[S any, C AnyContext](h *eventHandler[S, C], rules []Rule) Handler[S, C] {
	switch {
	case h.event == joinEvent || h.event == leaveEvent:
		panic("game: every room has the event " + h.event + " already: use OnJoin, OnLeave or View")
	case strings.HasPrefix(h.event, "."):
		panic("game: " + h.event + ": events that begin with a dot belong to the server")
	case len(rules) > 1:
		panic("game: " + h.event + " has more than one access rule: use one")
	case len(rules) == 1:
		h.rule = checkRule(h.event, rules[0])
	}
	return newHandler(handlerID{Kind: "game.On", Name: h.event}, func(l *handlers[S, C]) { l.events[h.event] = h })
}

// OnOther handles client events that have no handler, which would otherwise go to the room. The payload is valid only during the call.
func OnOther[S any](f func(s *S, c *PlayerContext, event string, in Payload) (Payload, error)) Handler[S, *PlayerContext] {
	return newHandler(handlerID{Kind: "game.OnOther"}, func(l *handlers[S, *PlayerContext]) { l.onOther = f })
}

// OnCreate runs before the first handler of a new part. If that handler fails, the part is not created.
func OnCreate[S any, C AnyContext](f func(*S, C)) Handler[S, C] {
	return newHandler(handlerID{Kind: "game.OnCreate"}, func(l *handlers[S, C]) { l.onCreate = f })
}

// OnClose runs before Close or ExpireAfter deletes the part. It may Deliver what the part still owes. If it panics, the deletion is
// postponed. Each [OnDelivered] of an earlier message runs before it.
//
// In a player part that has state, it also runs when the player is erased, or expires as a guest. Use it to remove the name from your
// leaderboards.
func OnClose[S any, C AnyContext](f func(*S, C)) Handler[S, C] {
	return newHandler(handlerID{Kind: "game.OnClose"}, func(l *handlers[S, C]) { l.onClose = f })
}

// OnSession runs when the player's session begins and ends, in the part of the topic without an id, such as "friends:".
func OnSession[S any](f func(s *S, c *PlayerContext, isOnline bool)) Handler[S, *PlayerContext] {
	return newHandler(handlerID{Kind: "game.OnSession"}, func(l *handlers[S, *PlayerContext]) { l.onSession = f })
}

// OnJoin runs when a player has taken a seat. An error rejects the join. Spectators go through [OnSpectate] instead. Every room has the
// events "join" and "leave".
func OnJoin[S, In any](f func(*S, *RoomContext, In) error) Handler[S, *RoomContext] {
	h := newJoinHandler(f)
	return newHandler(handlerID{Kind: "game.OnJoin"}, func(l *handlers[S, *RoomContext]) { l.onJoin = h })
}

func newJoinHandler[S, In any](f func(*S, *RoomContext, In) error) *eventHandler[S, *RoomContext] {
	return newEventHandler(joinEvent, fromClients, func(s *S, c *RoomContext, in In) (None, error) { return None{}, f(s, c, in) })
}

// View builds the reply to "join", and the push "state" for a client that missed too many pushes, or may have missed one of
// [RoomContext.Send]. The server adds the key "offset" to the result: the client's position in the room's stream of pushes.
//
// f must be read-only. View panics unless Out is a struct or a map.
func View[S, Out any](f func(S, *RoomContext) Out) Handler[S, *RoomContext] {
	mustBeMap[Out]("View")
	h := newReadOnlyHandler("View", fromClients, func(s S, c *RoomContext, _ None) (Out, error) { return f(s, c), nil })
	return newHandler(handlerID{Kind: "game.View"}, func(l *handlers[S, *RoomContext]) { l.view = h })
}

// OnView lets the player part transform the room's [View] before the client receives it.
func OnView[S, In, Out any](f func(*S, *PlayerContext, In) Out) Handler[S, *PlayerContext] {
	mustBeMap[Out]("OnView")
	h := newEventHandler("OnView", fromView, func(s *S, c *PlayerContext, in In) (Out, error) { return f(s, c, in), nil })
	return newHandler(handlerID{Kind: "game.OnView"}, func(l *handlers[S, *PlayerContext]) { l.view = h })
}

func mustBeMap[T any](kind string) {
	if k := reflect.TypeFor[T]().Kind(); k != reflect.Struct && k != reflect.Map {
		panic("game: " + kind + " must return a struct or a map, because the server adds the offset to it")
	}
}

// OnLeave runs when a membership has ended: by "leave", with the session, or by an operator.
//
// The room's OnLeave does not run for [Spectators], or after [RoomContext.Remove].
func OnLeave[S any, C AnyContext](f func(*S, C)) Handler[S, C] {
	return newHandler(handlerID{Kind: "game.OnLeave"}, func(l *handlers[S, C]) { l.onLeave = f })
}

// OnConnection runs when a member's connection drops, and when the member reconnects. After a crash the event may be 15 s late,
// and a short absence may go unnoticed.
func OnConnection[S any](f func(s *S, c *RoomContext, isConnected bool)) Handler[S, *RoomContext] {
	return newHandler(handlerID{Kind: "game.OnConnection"}, func(l *handlers[S, *RoomContext]) { l.onConnection = f })
}

// OnTimer runs when the timer of [Context.After] fires.
func OnTimer[S any, C AnyContext](name string, f func(*S, C)) Handler[S, C] {
	return newHandler(handlerID{Kind: "game.OnTimer", Name: name}, func(l *handlers[S, C]) { l.timers[name] = f })
}

// OnTick runs at each tick of [RoomContext.SetTickInterval]. If f panics, the tick is rolled back together with the casts since the state
// was last saved.
func OnTick[S any](f func(*S, *RoomContext)) Handler[S, *RoomContext] {
	return newHandler(handlerID{Kind: "game.OnTick"}, func(l *handlers[S, *RoomContext]) { l.onTick = f })
}

// The events that every room has.
const (
	joinEvent  = part.JoinEvent
	leaveEvent = "leave"
)

// handlers are the functions of one kind of part. They are immutable after startup.
type handlers[S any, C AnyContext] struct {
	declared      map[handlerID]bool
	hooks         typed.Hooks[S, C]
	stateCodec    *codec.Codec
	zeroStateHash uint64 // the hash of a new part's state, see typedPart.stateHash
	isStateless   bool
	version       int                       // the state's schema version
	upgrades      map[int]upgradeFunc[S, C] // by the version that they read

	events          map[string]*eventHandler[S, C] // client events
	receivers       map[string]*eventHandler[S, C]
	askHandlers     map[string]*eventHandler[S, C]
	payloadCheckers map[handlerID]payloadChecker // of OnDeliver and OnDelivered
	replays         map[string]func(s *S, c C, old Payload, isNewest bool) Payload
	timers          map[string]func(*S, C)
	tasks           map[string]*part.Task

	onJoin, onSpectate, view           *eventHandler[S, C]
	onCreate, onClose, onLeave, onTick func(*S, C)
	onSession, onConnection            func(*S, C, bool)
	isInPlay                           func(S) bool
	onOther                            func(*S, C, string, Payload) (Payload, error)
	describeWait                       func(S) (since time.Time, what string)
	seating                            func(S) Seating
	onPrivateOpen                      func(*S, C, Labels) error // nil: the game has no private rooms
	onLobbyOpen                        func(*S, C, Labels) error // nil: the game has no lobby

	appendSyncView func(dst []byte, s *S, c C) []byte
	syncInterval   time.Duration
	syncType       reflect.Type

	matchmaker   *matchmaker
	onMatchBegin func(*S, C, []encodedTicket) error
}

func newHandlers[S any, C AnyContext](list []Handler[S, C]) *handlers[S, C] {
	l := &handlers[S, C]{
		declared:        map[handlerID]bool{},
		hooks:           typed.NewHooks[S, C](),
		stateCodec:      typed.MustCodec[S]("state", codec.State),
		isStateless:     reflect.TypeFor[S]().Size() == 0,
		version:         1,
		upgrades:        map[int]upgradeFunc[S, C]{},
		payloadCheckers: map[handlerID]payloadChecker{},
		events:          map[string]*eventHandler[S, C]{},
		receivers:       map[string]*eventHandler[S, C]{},
		askHandlers:     map[string]*eventHandler[S, C]{},
		replays:         map[string]func(*S, C, Payload, bool) Payload{},
		timers:          map[string]func(*S, C){},
		tasks:           map[string]*part.Task{},
	}

	for _, h := range list {
		id, setHook := typed.Declaration(h.privateHandler)
		if setHook == nil && h.register == nil {
			panic("game: a Handler is the zero value: create it with a function such as game.On")
		}
		if l.declared[id] {
			panic(fmt.Sprintf("game: two handlers for %v", id))
		}

		l.declared[id] = true
		if setHook != nil {
			setHook(&l.hooks)
		} else {
			h.register(l)
		}
	}

	if l.appendSyncView != nil && l.events[delta.Event] != nil {
		panic("game: a part with Sync has the event sync already: choose another name")
	}
	if l.onSpectate != nil && l.seating == nil {
		panic("game: OnSpectate needs Seats, because a room takes no spectators by default")
	}

	blank := newPart(l)
	l.zeroStateHash = hashState(blank.appendState(nil))
	return l
}

// eventHandler wraps a function that handles an event: it decodes the payload and encodes the result.
type eventHandler[S any, C AnyContext] struct {
	event      string
	call       func(s *S, c C, p Payload) (answer Payload, decodeErr, handlerErr error)
	rule       Rule
	isReadOnly bool

	signature part.Signature
}

// checkMember applies the rule Members to a caller.
func (h *eventHandler[S, C]) checkMember(isMember, isSpectator bool) error {
	switch {
	case !isMember:
		return errJoinFirst
	case isSpectator && !h.isReadOnly:
		return errSpectator
	}
	return nil
}

// payloadSource says where the payloads of an eventHandler come from.
type payloadSource struct {
	use  codec.Use
	mode codec.Mode
}

// Another part may run an older version of the game, whose payloads lack the newest keys.
var (
	fromClients = payloadSource{codec.Message, codec.Strict}
	fromView    = payloadSource{codec.Message, codec.Lenient}
	fromParts   = payloadSource{codec.Own, codec.Lenient}
)

func newEventHandler[S any, C AnyContext, In, Out any](
	event string, from payloadSource, f func(*S, C, In) (Out, error),
) *eventHandler[S, C] {
	in := typed.MustCodec[In](event, from.use)
	out := typed.MustEncoder[Out](event, from.use)
	signature := part.Signature{In: reflect.TypeFor[In](), Out: reflect.TypeFor[Out]()}
	call := func(s *S, c C, p Payload) (answer Payload, decodeErr, handlerErr error) {
		var v In
		if _, err := decodePayload(in, p, &v, from.mode); err != nil {
			return nil, err, nil
		}
		result, err := f(s, c, v)
		if err != nil {
			return nil, nil, err
		}
		return encodePayload(out, &result), nil, nil
	}
	return &eventHandler[S, C]{event: event, signature: signature, call: call}
}

func newReadOnlyHandler[S any, C AnyContext, In, Out any](
	event string, from payloadSource, f func(S, C, In) (Out, error),
) *eventHandler[S, C] {
	h := newEventHandler(event, from, func(s *S, c C, in In) (Out, error) { return f(*s, c, in) })
	h.isReadOnly = true
	return h
}
