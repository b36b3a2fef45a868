package game

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"time"

	"gamed/internal/part"
	"gamed/protocol"
)

// Game describes a game to the server. It needs a name and at least one of the two parts. Pass it to gamed.Main, or to gametest.New.
//
// Each part handles one message at a time, but different players and rooms run concurrently. Handlers must therefore not change variables
// outside their part's state.
type Game struct {
	// Name is the part of a topic before the colon: "button" in "button:red". It has 1 to 32 of a-z, 0-9 and "-", and is not "player".
	// No two games of a server may have the same name.
	Name string

	// HasTopic reports whether a topic with this id exists. The id is what follows the colon. Calls to other topics fail with not_found. If
	// HasTopic is nil, a game without rooms has one topic, whose id is empty, such as "bank:". In a game with rooms clients may choose any
	// well-formed id, unless a [Lobby] or [Matchmaker] opens them.
	HasTopic func(id string) bool

	// Player selects the part that each player has for a topic. Create it with [PlayerOf], or leave it nil if the game has no player part.
	Player func(id string) Player

	// Room selects the part that all players of a topic share. Create it with [RoomOf], or leave it nil if the game has no rooms.
	Room func(id string) Room

	// PlayerParts determines what happens to the player parts of a room that has closed: [EndWithRoom] or [OutliveRoom]. It is required in
	// a game with both parts. The part of the topic without an id always persists: keep results and once-only rewards there.
	PlayerParts PartLifetime

	// Guests are the events that guests may send, such as {"join", "press"}. Other events fail with forbidden, so by default guests cannot
	// play the game. "join" includes "leave", and "*" is every event. The [Rule] of an event still applies. Anybody can create a thousand
	// guests, so do not list an event that gives away something of value. A server without authentication has no such limit.
	Guests []string

	// Needs are the games that this one sends messages to, such as "bank". The --games flag cannot exclude them.
	Needs []string

	// TextCommands are the commands that the game adds to word mode, in which people play with nc and plain text.
	TextCommands []TextCommand

	// Page holds the files of a web page that plays the game, with index.html in a directory named page. The player port serves it under
	// /NAME/. If Page is nil, the game has no page.
	Page fs.FS

	// PagePolicy replaces the Content-Security-Policy of the page. The default allows only the page's own files, images from anywhere, and
	// sockets: no inline script or style, and no library from another site. Without authentication the browser's console only reports what
	// would be blocked. Other sites may embed only index.html.
	PagePolicy string

	// Pushes are the events that the game pushes to clients. Only the "types" command reads them, to generate typed clients.
	Pushes Pushes
}

// PartLifetime is the type of [Game.PlayerParts].
type PartLifetime uint8

const (
	// EndWithRoom runs a player part's [OnClose] and deletes it, after its room has closed or expired. For members that happens at once.
	// For others it happens before their next call to the topic, at their next login, or within a day. Leaving does not end a part, and
	// neither does a room that cannot be reached. A room without state or timers counts as closed 10 s after its last member has left.
	EndWithRoom = PartLifetime(part.EndWithRoom)

	// OutliveRoom keeps a player part until it calls [Context.Close], or [Context.ExpireAfter] deletes it. Use one of those: a player who
	// has 256 parts with state cannot use further topics. If the room's id is used again, the new room inherits the old part.
	OutliveRoom = PartLifetime(part.OutliveRoom)
)

// AnyTopic is the [Game.HasTopic] that lets clients choose any id. A player gets a new part for each id, so a new part must not come with
// anything of value.
func AnyTopic(string) bool { return true }

// Room is a kind of room, as returned by the function from [RoomOf]. Only the server calls its methods. To have rooms of several kinds,
// choose among several such functions by the id.
type Room interface{ part.RoomKind }

// Player is a kind of player part, as returned by the function from [PlayerOf]. Only the server calls its methods. To have parts of several
// kinds, choose among several such functions by the id.
type Player interface{ part.PlayerKind }

// Address names a part: Address{Topic: t} is a room, and Address{Player: p, Topic: t} is a player part.
type Address struct {
	Player string // a player's name; "": the address is that of the topic's room
	Topic  string // "game:id", such as "button:red"; the id may be empty
}

// TextCommand is a command of word mode, the plain-text protocol. It turns a line such as "deposit 5" into a call.
type TextCommand struct {
	Name  string // the first word of the line, such as "deposit"
	Usage string // its arguments, for the help, such as "<amount>"
	Help  string // one-line description
	Topic string // the topic to call; "": the topic that was joined last
	Event string // the event to call

	// Parse builds the call's payload from the rest of the line, usually with [Encode]. Its error message is shown to the user. If Parse is
	// nil, the command takes no arguments, and its payload is empty.
	Parse func(args string, history TextHistory) (Payload, error)
}

// TextHistory lets a [TextCommand] use what the connection has seen before in the command's topic, such as the number of the open question.
type TextHistory interface {
	// Pushed returns the payload of the topic's last push with this event, or nil if there was none.
	Pushed(event string) Payload
	// Replied returns the payload of the topic's last successful reply to this event, or nil if there was none.
	Replied(event string) Payload
}

// None is the payload of an event that needs none, and an empty reply.
type None = struct{}

// Refusal is an error with a code for the client.
type Refusal struct {
	Code protocol.Code // machine-readable, such as protocol.CodeForbidden; "": invalid
	Text string        // human-readable; sent to the client, so it must not contain secrets
}

// Refuse returns a [*Refusal], which rejects a call with the given code. The client retries after busy or unavailable. Any other error that
// a handler returns has the code invalid.
//
// For a move that the rules forbid now, use [protocol.CodeConflict], or [protocol.CodeTooLate] after its turn or deadline.
func Refuse(code protocol.Code, format string, args ...any) error {
	return &Refusal{code, fmt.Sprintf(format, args...)}
}

// IsNotFound reports whether err is a [*Refusal] with the code not_found. [OnDelivered] gets that when the receiver was erased.
func IsNotFound(err error) bool {
	r, ok := errors.AsType[*Refusal](err)
	return ok && r.Code == protocol.CodeNotFound
}

// IsReceiverErased is like [IsNotFound], but true only if the receiver was erased. IsNotFound is true in one more case: a message that a
// guest has caused gets not_found if its receiver has no state and is not logged in.
func IsReceiverErased(err error) bool {
	r, ok := errors.AsType[*Refusal](err)
	return ok && r.Code == protocol.CodeNotFound && r.Text == part.ErasedText
}

// Error returns Text.
func (r *Refusal) Error() string { return r.Text }

var (
	errJoinFirst = Refuse(protocol.CodeForbidden, "join first")
	errSpectator = Refuse(protocol.CodeForbidden, "spectators can only watch")
)

// errorAnswer returns the reply for an error.
func errorAnswer(err error) part.Reply {
	a := part.Reply{Set: true, Code: protocol.CodeInvalid, Text: err.Error(), Retry: -1}
	if r, ok := errors.AsType[*Refusal](err); ok && r.Code != protocol.CodeOK { // the code ok would look like success
		a.Code = cmp.Or(r.Code, protocol.CodeInvalid) // without a code the client would get no reply
		a.Text = r.Text                               // the text of the errors that wrap it may be secret
	}
	if a.Code.Class() == protocol.ClassRetry {
		a.Retry = time.Second
	}
	return a
}
