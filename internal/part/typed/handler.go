package typed

import (
	"cmp"
	"strings"
	"time"

	"gamed/internal/part"
)

// HandlerID names a handler.
type HandlerID struct {
	Kind string // the function that made it, such as "crowd.OnQuery"
	Name string // its event, timer or task, if the kind has one
}

func (h HandlerID) String() string { return strings.TrimSpace(h.Kind + " " + h.Name) }

// Handler is the private side of game.Handler.
type Handler[S, C any] struct {
	id      HandlerID
	setHook func(*Hooks[S, C]) // nil if package game has made the handler
}

func (h *Handler[S, C]) private() *Handler[S, C] { return h }

// Declare initializes a game.Handler. setHook runs when the handler is passed to game.RoomOf or game.PlayerOf.
func Declare[S, C any](h interface{ private() *Handler[S, C] }, id HandlerID, setHook func(*Hooks[S, C])) {
	*h.private() = Handler[S, C]{id: id, setHook: setHook}
}

// Declaration returns the arguments of Declare.
func Declaration[S, C any](h Handler[S, C]) (id HandlerID, setHook func(*Hooks[S, C])) {
	return h.id, h.setHook
}

// Hooks are the functions of one kind of part that other packages than game can set. Package game calls them, and saves the state
// afterwards. A nil function means that the part does not have the hook.
type Hooks[S, C any] struct {
	// Outcomes get the outcomes of messages, requests and tasks. err is nil or a *game.Refusal.
	Outcomes map[HandlerID]func(s *S, c C, sent, reply part.Payload, err error)
	OnDown   func(*S, C, part.Down)

	// Room parts only.
	OnTally       TallyHook[S, C]
	OnQueryResult map[string]TallyHook[S, C] // by event
	TallyTimeout  time.Duration
	OnStoppage    func(*S, C, part.Stoppage)
	Standing      func(*S, C) part.Payload
	Prize         func(S) int64
	LastPayout    func(S) part.Payout

	// Player parts only.
	OnStanding    func(*S, C)
	DerivedPushes func(s *S, c C, since *part.SharedValue)
	OnQuery       map[string]func(s *S, c C, arg *part.SharedValue, sum *part.Accumulator) // by event
}

// TallyHook gets the sum that a room has requested from its player parts.
type TallyHook[S, C any] func(s *S, c C, request part.TallyRequest, sum *part.Tally, missing part.Uncounted)

// NewHooks returns the hooks of a part that has none yet.
func NewHooks[S, C any]() Hooks[S, C] {
	return Hooks[S, C]{
		Outcomes:      map[HandlerID]func(*S, C, part.Payload, part.Payload, error){},
		OnQueryResult: map[string]TallyHook[S, C]{},
		OnQuery:       map[string]func(*S, C, *part.SharedValue, *part.Accumulator){},
	}
}

// The kinds of handlers that tags name, and their spellings there. Tags are stored, so the spellings must not change.
var (
	spellingOfKind = map[string]string{"game.OnReply": "OnAnswer", "game.OnResult": "OnResult", "monitor.OnFound": "OnFound"}
	kindOfSpelling = invert(spellingOfKind)
)

func invert(m map[string]string) map[string]string {
	inverse := map[string]string{}
	for key, value := range m {
		inverse[value] = key
	}
	return inverse
}

// EncodeTag makes the tag of a request or task: a string that names the handler for the result, and contains the request's payload. The
// runtime saves the tag, so the handler gets that payload even after a crash.
func EncodeTag(handler HandlerID, sent part.Payload) string {
	return spellingOfKind[handler.Kind] + " " + handler.Name + "\x00" + string(sent)
}

// ParseTag returns the arguments of EncodeTag. A kind that a later release has added matches no handler.
func ParseTag(tag string) (handler HandlerID, sent part.Payload) {
	head, tail, _ := strings.Cut(tag, "\x00")
	spelling, name, _ := strings.Cut(head, " ")
	return HandlerID{Kind: cmp.Or(kindOfSpelling[spelling], spelling), Name: name}, part.Payload(tail)
}
