package part

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"time"

	"gamed/protocol"
)

// Game describes a game to the server. The zero value of a field means "does not have this".
type Game struct {
	// Name is the part of a topic before the colon: 1–32 characters of a-z, 0-9 and "-".
	Name string
	// HasTopic reports whether a topic with this id exists; the id is what follows the colon. nil: every well-formed id exists. Calls to
	// other topics fail with not_found.
	HasTopic func(id string) bool
	// Player returns the kind of part that runs in a player's entity for one topic.
	Player func(id string) PlayerKind
	// Room returns the kind of part that all players of one topic share.
	Room func(id string) RoomKind
	// PlayerParts is required if the game has both parts.
	PlayerParts Lifetime
	// Guests are the events that a client with GuestRole may send; "*": all.
	Guests []string
	// Needs are the names of the games that this one sends messages to.
	Needs []string
	// TextCommands are the commands that the game adds to word mode, the plain text mode for nc.
	TextCommands []TextCommand
	// Page has the files of a web page that plays the game, with index.html in a directory named page. The commands dev and demo serve it.
	Page fs.FS
	// PagePolicy is the page's Content-Security-Policy; "": a strict one.
	PagePolicy string
	// Pushes are the events that the room pushes to clients. Only the "types" command reads them.
	Pushes []AnyEvent
}

// TopicExists reports whether the game has a topic with this id.
func (g *Game) TopicExists(id string) bool { return g.HasTopic == nil || g.HasTopic(id) }

// PlayerCapabilities returns the capabilities of a topic's player part, or NoCapabilities if the game has no player part.
func (g *Game) PlayerCapabilities(id string) *Capabilities {
	if g.Player == nil {
		return NoCapabilities
	}
	return g.Player(id).Capabilities()
}

// RoomCapabilities returns the capabilities of a topic's room part, or NoCapabilities if the game has no rooms.
func (g *Game) RoomCapabilities(id string) *Capabilities {
	if g.Room == nil {
		return NoCapabilities
	}
	return g.Room(id).Capabilities()
}

// TaskOf returns the task of this name that one of the game's parts can start, or nil.
func TaskOf(g *Game, id, name string) *Task {
	return cmp.Or(g.RoomCapabilities(id).Tasks[name], g.PlayerCapabilities(id).Tasks[name])
}

// Task is a kind of slow work that runs outside the handlers: I/O, waiting, long computations. A node runs 64 of each kind at a time,
// and queues at most 1,024 more.
type Task struct {
	// Run does the work. Its result comes to the part as the reply to a call. An error becomes CodeInternal, and is logged.
	//
	// Run must return when ctx is cancelled: after Timeout, when the node stops, when the entity leaves the node, or by EffectStopTask.
	// Run must not touch the part: the part's handlers run concurrently.
	//
	// A task that panics becomes a dead letter and CodeInternal. One that has not returned a second after Timeout becomes a dead letter
	// and CodeUnavailable.
	Run func(ctx context.Context, arg Payload) (Payload, error)
	// Timeout limits one attempt: default 10 s, at most 1 min. An attempt that takes longer fails with CodeUnavailable.
	Timeout time.Duration
	// MaxAttempts limits the attempts for a task that keeps failing: default 1, at most 10.
	MaxAttempts int
	// Backoff is the delay before the first retry: default 200 ms. It doubles with each retry, up to 10 s.
	Backoff time.Duration
	// PerSecond limits how many attempts a node starts per second; 0: no limit. When more than 30 seconds' worth of attempts are queued,
	// Tasks.Room returns ErrTasks.
	PerSecond float64
	// RestartOnFailover makes the next owner restart the task when the entity moves or its node dies. The task may then run twice. Without
	// RestartOnFailover the part gets CodeUnavailable instead, and does not know whether the work was done.
	RestartOnFailover bool
}

// TaskRefusal is an error of Task.Run whose text the part, and so a client, may see.
type TaskRefusal string

func (r TaskRefusal) Error() string { return string(r) }

// Scope says which members of a room are guaranteed to have the same view as the member for whom the view was computed.
type Scope uint8

// The scopes, from wide to narrow.
const (
	ScopeRoom Scope = iota
	ScopeGroup
	ScopeMember
)

// ErrNoEvent is an error of Capabilities.CheckDelivery.
var ErrNoEvent = errors.New("the receiver has no handler for this event")

// Unreadable is the value of a handler's panic when this version of the game cannot read something that was saved.
type Unreadable string

// Address names a part. With Player it is that player's part for Topic; without, it is the room of Topic.
type Address struct {
	Player string
	Topic  string
}

// Message is one call or cast that a part handles.
type Message struct {
	Event   string
	Payload Payload // valid only during the handler
	// From is the sender. For a client's call it is the player, together with the topic that the client called, also when the player part
	// forwarded the call to the room.
	From Address
	// Client reports whether the message comes from the player's client, not from another entity. A handler of events that only entities
	// may send must reject clients, or a client could give itself money.
	Client bool
	// Role is the role in the client's token, or "". With --auth none it is AnyRole: every client may do everything. The role may carry a
	// prize limit; see LimitRole.
	Role string
	// Claims is Identity.Claims in a client's join of a room, and otherwise "".
	Claims string
	// IsDeliver reports whether the message was sent with Context.Deliver. The receiver executes such a message exactly once.
	IsDeliver bool
	// IsFromGuests reports whether the sender is a guest, or a room that only guests have changed.
	IsFromGuests bool
	// IsBackendAsk reports whether a backend asks through the admin API. Everything but the reply is discarded.
	IsBackendAsk bool
}

// Delivery is a message that the part sent with Context.Deliver, and its outcome.
type Delivery struct {
	To      Address
	Event   string
	Payload Payload       // as it was sent; valid only during the handler
	Code    protocol.Code // CodeOK: the receiver executed it; any other code: why it rejected
	Text    string        // after a rejection: a human-readable explanation
}

// AnyRole is the role of every client when the server runs without authentication.
const AnyRole = "*"

// Origin says where the payload of a Deliver comes from.
type Origin uint8

// The origins.
const (
	AnyVersion  Origin = iota // any version of the game; an older one may omit keys
	ThisVersion               // the running version, which writes all keys, also those whose values are zero
	Backend                   // the backend API, whose callers choose each key, so a zero is a deliberate value
)

// HasRole reports whether the sender may act as role.
func (m *Message) HasRole(role string) bool {
	name := RoleName(m.Role)
	return name == role || name == AnyRole
}

// Down tells a part that something it monitored is down. The monitor is removed at the same time.
type Down struct {
	Monitor uint64  // the Ref of the effect that has set it
	Of      Address // set by monitor.Watch
	Node    string  // set by monitor.WatchNode and WatchWorker
	Worker  int     // set by monitor.WatchWorker
	Reason  DownReason
}

// DownReason is why something is down.
type DownReason string

// The reasons for Down:
//
//   - DownEnded: the session ended; the room has no members and no state any more; the node was drained.
//   - DownClosed: an operator ended it.
//   - DownQuarantined: it panicked too often, and the server rejects its messages for a while.
//   - DownNoProc: it did not exist when the monitor was set.
//   - DownNoConnection: the nodes that had its state are dead or unreachable; a monitored node was killed or stopped responding.
//   - DownBusy: it has too many monitors already.
//   - DownCrashed: the worker died and was restarted.
const (
	DownEnded        DownReason = "ended"
	DownClosed       DownReason = "closed"
	DownQuarantined  DownReason = "quarantined"
	DownNoProc       DownReason = "noproc"
	DownNoConnection DownReason = "noconnection"
	DownBusy         DownReason = "busy"
	DownCrashed      DownReason = "crashed"
)

// TextCommand is a command of word mode, such as "deposit 5". Word mode lets people play with nc and plain text.
type TextCommand struct {
	Name  string // the first word of the line
	Usage string // its arguments, e.g. "<amount>"
	Help  string // one line
	Topic string // the topic to call; "" is the topic joined last
	Event string
	// Parse builds the payload from the rest of the line. Its error message is shown to the user. nil: the command takes no arguments and
	// has an empty payload.
	Parse func(args string, mem TextHistory) (Payload, error)
}

// TextHistory lets a word command use what the connection saw before in its topic.
type TextHistory interface {
	// Pushed returns the payload of the topic's last push with this event, nil if there was none.
	Pushed(event string) Payload
	// Replied returns the payload of the topic's last ok reply to this event, nil if there was none.
	Replied(event string) Payload
}

// Limits of calls.
const (
	// AskTimeout is how long a part waits for the reply to its call. It is longer than any failover or move of the receiver.
	AskTimeout = time.Minute
	// DeferTimeout is how long a deferred call waits for its reply. It restarts while the entity waits for a task, a call or a Deliver
	// message, up to MaxDeferTime in total.
	DeferTimeout = 30 * time.Second
	MaxDeferTime = 15 * time.Minute
)
