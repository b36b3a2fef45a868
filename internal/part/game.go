package part

import (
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
	// other topics are answered not_found.
	HasTopic func(id string) bool
	// Player creates the part that runs in a player's entity for one topic. It must be cheap: a part that never calls Context.Changed is
	// dropped after each message and created again for the next one.
	Player func(id string) Player
	// Room creates the part that all players of one topic share. It runs on one node.
	Room func(id string) Room
	// Guests are the events that a client with GuestRole may send; "*": all.
	Guests []string
	// Needs are the names of the games that this one sends messages to.
	Needs []string
	// Words are the commands that the game adds to word mode, the plain text mode for nc.
	Words []Word
	// Page has the files of a web page that plays the game, with index.html in a directory named page. The commands dev and demo serve it.
	Page fs.FS
	// PagePolicy is the page's Content-Security-Policy; "": a strict one.
	PagePolicy string
	// Pushes are the events that the room pushes to clients. Only the command types reads them.
	Pushes []Push
}

// newParts returns new parts of a topic. The player part is the last one, because it sees a client's events first.
func (g *Game) newParts(topicID string) (parts []Stater) {
	if g.Room != nil {
		parts = append(parts, g.Room(topicID))
	}
	if g.Player != nil {
		parts = append(parts, g.Player(topicID))
	}
	return parts
}

// TaskOf returns the task of this name that one of the game's parts can start, or nil.
func TaskOf(g *Game, id, name string) *Task {
	for _, p := range g.newParts(id) {
		if tasker, ok := p.(Tasker); ok && tasker.Task(name) != nil {
			return tasker.Task(name)
		}
	}
	return nil
}

// Task is a kind of slow work that runs outside the handlers: I/O, waiting, long computations. A node runs 64 tasks at a time and queues
// at most 1,024 more.
type Task struct {
	// Run does the work. Its result comes to the part as the answer to a call. An error becomes CodeInternal with the error's text.
	//
	// Run must return when ctx ends. ctx ends after Timeout, when the node stops, when the entity leaves the node, and by
	// Context.StopTask. Run must not touch the part: the part's handlers run at the same time.
	//
	// A task that panics becomes a dead letter and CodeInternal. One that has not returned a second after Timeout becomes a dead letter
	// and CodeUnavailable.
	Run func(ctx context.Context, arg Payload) (Payload, error)
	// Timeout limits one try: default 10 s, at most 1 min. A try that takes longer gives CodeUnavailable.
	Timeout time.Duration
	// Tries is how often the server runs the task until it returns no error: default 1, at most 10.
	Tries int
	// Pause is the time between the first two tries: default 200 ms. It doubles with each further try, up to 10 s.
	Pause time.Duration
	// PerSecond limits how many tries a node starts per second; 0: no limit. When more than 30 seconds' worth of tries wait, Context.Go
	// returns ErrTasks.
	PerSecond float64
	// Again makes the next owner restart the task when the entity moves or its node dies. The task may then run twice. Without Again the
	// part gets CodeUnavailable instead, and does not know whether the work was done.
	Again bool
}

// Player is a game's part in one player's entity, for one topic.
type Player interface {
	// Call handles a call or cast from the player's own client (m.Client) or from another entity. If the handler does not answer, fail,
	// forward or defer, the caller gets an empty map.
	Call(c *Context, m *Message)
	Stater
}

// Room is the part of a game that all players of one topic share. It runs on one node, one message at a time.
type Room interface {
	Call(c *Context, m *Message)
	Stater
}

// Stater is a part whose state the server can save and restore. The server sends the state to other nodes and to the
// database, and restores it after a panic.
type Stater interface {
	// Snapshot appends the state to dst and returns the result. It must not keep dst.
	Snapshot(dst []byte) []byte
	// Restore replaces the state with one that Snapshot returned. It must not keep b.
	Restore(b []byte) error
}

// Stateless is for parts without state: embed it instead of writing Snapshot and Restore.
type Stateless struct{}

// Snapshot appends nothing.
func (Stateless) Snapshot(dst []byte) []byte { return dst }

// Restore accepts anything.
func (Stateless) Restore([]byte) error { return nil }

// Optional interfaces of a part. A part that uses a Context method named here must implement the interface.
type (
	// Answered gets the answer to a call of Context.Call, or the result of a task of Context.Go. status is CodeOK, or why the call
	// failed; p is then the failure. Every call gets an answer: at its deadline at the latest, with CodeUnavailable.
	Answered interface {
		Answered(c *Context, tag string, status protocol.Code, p Payload)
	}
	// Deliverer learns the outcome of each message that the part sent with Context.Deliver: once per message, and for one receiver in the
	// order of sending. Without this method a refusal is a dead letter. When Delivered panics, the server calls it again a little later.
	Deliverer interface {
		Delivered(c *Context, d *Delivery)
	}
	// Reader says how this version of a part reads the payloads of Context.Deliver. ignored counts the keys whose values it would lose.
	Reader interface {
		// Receives is about a message to the part. The error is ErrNoEvent, or names a wrong value or a missing key.
		Receives(event string, p Payload, origin Origin) (ignored int, err error)
		// Hears is about the outcome of a message from the part. ok says that the part has a handler for it.
		Hears(event string, sent Payload) (ignored int, ok bool)
	}
	// Tasker has the tasks that the part starts with Context.Go. A name must always give the same pointer, and nil if it is unknown.
	Tasker interface {
		Task(name string) *Task
	}
	// Joiner (player part) sees the room's answer to the client's join. If it answers, the client gets that instead.
	Joiner interface {
		SeesView() bool // false: Joined does nothing
		Joined(c *Context, view Payload)
	}
	// Viewer (room part) shows a member the room's state. Its methods must not change the state, and actions on c have no effect.
	Viewer interface {
		// View returns the answer to join.
		View(c *Context, player string) Payload
		// SyncInterval is the shortest time between two ticks whose views are sent.
		SyncInterval() time.Duration
		Syncer
	}
	// Syncer keeps a view up to date in clients. Its methods must not change the state, and actions on c have no effect.
	Syncer interface {
		// IsSynced reports whether the part has synchronized state, which AppendSync encodes.
		IsSynced() bool
		AppendSync(dst []byte, c *Context, player string) ([]byte, Scope)
	}
	// Opened (room part) says whether rooms of its kind exist only when a lobby has opened them.
	Opened interface {
		IsOpenedByLobby() bool
	}
	// Greeter (player part of the topic without an id) learns that a session has begun or ended.
	Greeter interface {
		Session(c *Context, isOnline bool)
	}
	// InPlayer (player part) says whether the client must notice a silent node within seconds. It must not change the state.
	InPlayer interface {
		IsInPlay() bool
	}
	// Timed gets the timers that the part set with Context.After.
	Timed interface {
		Timer(c *Context, name string)
	}
	// Ticker (room part) gets the ticks of Context.Every. Tick need not call Context.Changed.
	Ticker interface {
		Tick(c *Context)
	}
	// Expirer can send last messages before Context.Close or Context.ExpireAfter deletes the part. If it fails, the deletion waits.
	Expirer interface {
		HasOnClose() bool // false: Expiring runs no code of the game's author
		Expiring(c *Context)
	}
	// Upgrader creates the state, or converts one of an older version, at once. Other handlers do that by themselves, but views cannot.
	Upgrader interface {
		Upgrade(c *Context)
	}
	// Downed learns that something that the part monitors is down: see Context.Monitor, Context.MonitorNode and Context.MonitorWorker. It
	// is called once per monitor. After a split, the state that does not continue may have had its call too.
	Downed interface {
		Down(c *Context, d Down)
	}
	// Noticed (player part) gets what the topic's room sent with Context.Notify: each event once, in order.
	Noticed interface {
		Notice(c *Context, event string, p Payload)
	}
	// Follower (player part) hears the room's notices also after the membership has ended, while IsFollowing is true. The server asks
	// when the membership ends, and after each notice.
	Follower interface {
		CanFollow() bool // false: IsFollowing is never true
		IsFollowing() bool
	}
	// Briefer (room part) makes the notice with all that the player parts must know now: the answer to BriefEvent.
	Briefer interface {
		BriefEvent() string // "": the room has no such notice
		Brief(c *Context) Payload
	}
	// Leaver learns that a membership ended. A player part always does. A room does if it has not called Context.Leave:
	// when an operator closes the room, and when the player's session ends:
	//
	//   - the client said BYE,
	//   - the client did not reconnect within a minute,
	//   - an operator ended the session,
	//   - the player started another session.
	Leaver interface {
		Left(c *Context, player string)
	}
	// Connected (room part) learns that a member's connection broke while the session continues, and later that the client is back.
	//
	// Use it for what other members see, such as a grey name, not for what counts: the player is still a member. A room is not told when
	// the message is lost with a dying node, or when the client came back first. Left still comes when the session ends. A client that
	// reconnects while its old connection still looks open was not dropped.
	Connected interface {
		Connected(c *Context, player string, isConnected bool)
	}
	// Replayer (room part) updates old pushes for a member that reconnects. The server calls Replay for each push that it sends to the
	// member again. Replay returns the payload to send, or p itself when it is still right. Example: a question of a quiz gets the
	// seconds that are left now.
	//
	// Replay must not change the state, and actions on c have no effect.
	Replayer interface {
		Replay(c *Context, offset uint64, event string, p Payload) Payload
	}
	// Reteller (room part) repeats a notice before a round is collected again. That happens when a node died or partitions moved during
	// the collection. Some player parts may not have got the notice yet, so Retell sends it again with Context.Notify. Others get it
	// twice. Retell must not change the room's state, nor call Collect.
	Reteller interface {
		Retell(c *Context, round string)
	}
	// Collected (room part) gets the result of Context.Collect: the exact sum over all partitions. When it panics, the server calls it
	// again with the same result.
	Collected interface {
		Collected(c *Context, round string, t Tally, missing Uncounted)
	}
	// Impatient (room part) accepts a sum that lacks the partitions without an owner, once they have been missing for Patience. With 0
	// it waits for ever.
	Impatient interface {
		Patience() time.Duration
	}
)

// Scope says which members are sure to have the same view as the one for whom it was made.
type Scope uint8

// The scopes, from wide to narrow.
const (
	ScopeRoom Scope = iota
	ScopeGroup
	ScopeMember
)

// ErrNoEvent is an error of Reader.Receives.
var ErrNoEvent = errors.New("the receiver has no handler for it")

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
	// may send must refuse clients, or a client could give itself money.
	Client bool
	// Role is the role in the client's token, or "". With --auth none it is AnyRole: every client may do everything. It may have a
	// limit, see LimitRole.
	Role string
	// Once reports whether the message was sent with Context.Deliver. The receiver executes such a message exactly once.
	Once bool
	// IsFromGuests reports whether the sender is a guest, or a room that only guests have changed.
	IsFromGuests bool
}

// Delivery is a message that the part sent with Context.Deliver, and its outcome.
type Delivery struct {
	To      Address
	Event   string
	Payload Payload       // as it was sent; valid only during the handler
	Code    protocol.Code // CodeOK: the receiver executed it; any other code: why it refused
	Text    string        // of a refusal: an explanation for people
}

// AnyRole is the role of every client when the server runs without authentication.
const AnyRole = "*"

// Origin says where the payload of a Deliver comes from.
type Origin uint8

// The origins.
const (
	AnyVersion  Origin = iota // of the game. An older one may leave out keys
	ThisVersion               // it writes all keys, also those whose values are zero
	Backend                   // it writes only the keys that it means, so their zeros are values
)

// HasRole reports whether the sender may act as role.
func (m *Message) HasRole(role string) bool {
	name := RoleName(m.Role)
	return name == role || name == AnyRole
}

// Down tells a part that something it monitored is down. The monitor is removed with it.
type Down struct {
	Ref    uint64  // the value that Monitor returned
	Of     Address // set by Monitor
	Node   string  // set by MonitorNode and MonitorWorker
	Worker int     // set by MonitorWorker
	Reason DownReason
}

// DownReason is why something is down.
type DownReason string

// The reasons for Down:
//
//   - DownEnded: the session ended; the room has no members and no state any more; the node was drained.
//   - DownClosed: an operator ended it.
//   - DownQuarantined: it panicked too often, and the server refuses its messages for a while.
//   - DownNoProc: it did not exist when the monitor was set.
//   - DownNoConnection: the nodes that had its state are dead or unreachable; a monitored node was killed or fell silent.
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

// Word is a command of word mode, such as "deposit 5". Word mode lets people play with nc and plain text.
type Word struct {
	Name  string // the first word of the line
	Usage string // its arguments, e.g. "<amount>"
	Help  string // one line
	Topic string // the topic to call; "" is the topic joined last
	Event string
	// Parse builds the payload from the rest of the line. The person sees the text of its error. nil: the command takes no arguments and
	// has an empty payload.
	Parse func(args string, mem Memory) (Payload, error)
}

// Memory lets a word command use what the connection saw before in its topic.
type Memory interface {
	// Pushed returns the payload of the topic's last push with this event, nil if there was none.
	Pushed(event string) Payload
	// Replied returns the payload of the topic's last ok answer to this event, nil if there was none.
	Replied(event string) Payload
}

// Limits of calls.
const (
	// CallTimeout is how long a part waits for the answer to its call. It is longer than any change of owner.
	CallTimeout = time.Minute
	// DeferTimeout is how long a deferred call waits for its answer. It begins again while the entity waits for a task, a call or a
	// message of Deliver, up to MaxDeferTime in all.
	DeferTimeout = 30 * time.Second
	MaxDeferTime = 15 * time.Minute
)
